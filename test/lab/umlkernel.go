package lab

import (
	"context"
	"io"
)

// umlRecipe unpacks user-mode-linux from Debian's next release, whose seccomp mode makes QEMU ten times faster. It
// accepts expired indexes, because a mirror may be a snapshot.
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
	t := tree{name: "uml", what: "user-mode-linux, once (a few seconds)", recipe: umlRecipe, below: root}
	kernel, err := t.get(ctx, progress)
	return kernel + ":" + root, err // in the syntax of overlayfs's lowerdir
}
