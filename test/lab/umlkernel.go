package lab

import (
	"context"
	"io"
)

// umlRecipe unpacks user-mode-linux of Debian's next release: QEMU runs ten times as quickly in it as in the one before (seccomp=auto), which few tests
// can wait for. A mirror may be a snapshot from some time ago.
const umlRecipe = `set -eu
mirror=$1 out=$2 root=${3##*:}
mkdir -p "$out/apt/lists/partial" "$out/usr/lib/modules"
echo "deb [signed-by=$root/usr/share/keyrings/debian-archive-keyring.gpg check-valid-until=no] $mirror forky main" > "$out/apt/list"
get() { apt-get -q -o Dir::Etc::SourceList="$out/apt/list" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$out/apt/lists" -o APT::Sandbox::User=root "$@"; }
get update
(cd "$out/apt" && get download user-mode-linux && dpkg-deb -x user-mode-linux_*.deb "$out")
rm -r "$out/apt" "$out/usr/share"
modules=$(basename "$out"/usr/lib/uml/modules/*)
ln -s "../uml/modules/$modules" "$out/usr/lib/modules/$modules"
`

// withKernel adds user-mode-linux to a prepared root.
func withKernel(ctx context.Context, root string, progress io.Writer) (string, error) {
	if progress == nil {
		progress = io.Discard
	}
	t := tree{name: "uml", what: "user-mode-linux, once (some seconds)", recipe: umlRecipe, below: root}
	kernel, err := t.get(ctx, progress)
	return kernel + ":" + root, err // as overlayfs wants it
}
