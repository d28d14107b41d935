package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hamgr/hamgr/test/lab"
)

// downloadUpdates fills the directory $1 for hosts with the root file system $2, using the keys of the root $3. old
// gets the firmware of Debian's stable release. new becomes an apt repository with the QEMU and firmware of suite $4.
const downloadUpdates = `set -eu
out=$1 root=$2 keys=$3/usr/share/keyrings/debian-archive-keyring.gpg suite=$4 state=$PWD
mirror=$(awk '$1 == "deb" {print $2; exit}' "$root/etc/apt/sources.list")
for s in stable "$suite"; do echo "deb [signed-by=$keys] $mirror $s main"; done >sources.list
cat >apt.conf <<END
Dir::Etc::SourceList "$state/sources.list"; Dir::Etc::SourceParts "/dev/null"; Dir::Etc::Parts "/dev/null";
Dir::State::Lists "$state/lists"; Dir::State::Status "$root/var/lib/dpkg/status"; Dir::Cache "$state/cache";
Dir::Cache::Archives "$out/new"; APT::Sandbox::User "root"; Debug::NoLocking "true";
Acquire::Check-Valid-Until "false"; Acquire::Languages "none";
END
export APT_CONFIG=$state/apt.conf
rm -rf "$out" && mkdir -p lists/partial cache "$out/old" "$out/new/partial"
apt-get -q update
apt-get -qy install --download-only --no-install-recommends -t "$suite" qemu-system-x86 qemu-utils ovmf
cd "$out/old" && apt-get -q download ovmf/stable ipxe-qemu/stable
cd "$out/new" && apt-get -q download "ipxe-qemu/$suite"
for deb in *.deb; do
  name=${deb%%_*}.deb && mv "$deb" "$name" && dpkg-deb -f "$name"
  printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(stat -c %s "$name")" "$(sha256sum "$name" | cut -d' ' -f1)"
done >Packages
`

// offerUpdates installs the older firmware on each host, and replaces its package sources by the newer packages.
func (s *scenario) offerUpdates(ctx context.Context) error {
	s.say("downloading QEMU and firmware from " + s.updateFrom)
	usual, err := lab.Prepare(ctx, os.Stdout)
	if err != nil {
		return err
	}
	hosts, err := s.Prepare(ctx, os.Stdout)
	if err != nil {
		return err
	}
	err = lab.Kept(ctx, "updates", func(dir string) error {
		out := filepath.Join(s.Out, "guest", "updates")
		cmd := exec.CommandContext(ctx, "sh", "-c", downloadUpdates, "download", out, hosts.Root,
			usual.Root, s.updateFrom)
		cmd.Dir, cmd.Stdout, cmd.Stderr = dir, s.transcript, s.transcript
		return cmd.Run()
	})
	if err != nil {
		return fmt.Errorf("download the updates (see the transcript): %w", err)
	}
	const offer = "dpkg -i " + shared + "/updates/old/*.deb && rm -f /etc/apt/sources.list.d/* && " +
		"echo 'deb [trusted=yes] file:" + shared + "/updates/new ./' >/etc/apt/sources.list"
	for _, h := range s.Nodes() {
		if _, err := s.run(ctx, h, offer); err != nil {
			return err
		}
	}
	return nil
}
