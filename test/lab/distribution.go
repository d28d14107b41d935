package lab

import (
	"context"
	"fmt"
	"io"
)

// Distribution is a release of Debian with its own QEMU, libvirt, virt-install and Ansible. The lab's usual hosts are a mixture
// instead: Debian 13 with the QEMU of its backports.
type Distribution struct {
	Suite     string // as apt names it
	Backports Backports
}

// Backports says what a host has of its release's backports.
type Backports string

// A host has nothing of them, or one of these.
const (
	Installed  Backports = "installed"  // every package that they have
	Downloaded Backports = "downloaded" // QEMU and libvirt, for an upgrade without a package server
)

// distributionRecipe ignores the expiry of an index, because a mirror may be a snapshot. The keys are those of the lab's usual
// hosts, which know Debian's next release.
const distributionRecipe = `set -eu
mirror=$1 root=$2 keys=$3/usr/share/keyrings/debian-archive-keyring.gpg
packages=systemd-sysv,dbus,libpam-systemd,iproute2,procps,iputils-ping,kmod,e2fsprogs,openssh-server,python3-apt,ansible-core
packages=$packages,qemu-system-x86,qemu-utils,qemu-system-modules-spice,libvirt-daemon-system,libvirt-clients,virtinst
[ "$suite" != bookworm ] || packages=$(echo "$packages" | sed s/qemu-system-modules-spice,//)
set -- "deb $mirror $suite main"
[ -z "$backports" ] || set -- "$@" "deb $mirror $suite-backports main"
[ "$backports" != installed ] || set -- --aptopt="APT::Default-Release \"$suite-backports\"" "$@"
mmdebstrap --variant=minbase --include="$packages" --keyring="$keys" --skip=cleanup/apt/lists \
  --aptopt='Acquire::Check-Valid-Until "false"' --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/doc/*' \
  --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' "$suite" "$root" "$@"
[ "$backports" != downloaded ] || chroot "$root" apt-get install -y --download-only --no-install-recommends -t "$suite-backports" \
  qemu-system-x86 libvirt-daemon-system libvirt-clients
mkdir -p "$root/opt/hamgr/bin" "$root/opt/hamgr/guest" "$root/var/log/lab"
`

// Prepare makes the root file system of such hosts unless the cache has it: some minutes and 1 GB. The guests' kernel is the usual one.
func (d Distribution) Prepare(ctx context.Context, progress io.Writer) (Paths, error) {
	p, err := Prepare(ctx, progress)
	if err != nil {
		return Paths{}, err
	}
	t := tree{
		name: d.Suite, what: "hosts of Debian " + d.Suite + ", once (some minutes, 1 GB)", below: p.Root,
		recipe: fmt.Sprintf("suite=%s backports=%s\n%s", d.Suite, d.Backports, distributionRecipe),
	}
	p.Root, err = t.get(ctx, progress)
	return p, err
}
