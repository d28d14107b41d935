package lab

import (
	"context"
	"fmt"
	"io"
)

// Distribution is a release of Debian with its own QEMU, libvirt, virt-install and Ansible. In contrast, the lab's
// default hosts combine Debian 13 with QEMU from backports.
type Distribution struct {
	Suite     string // as in apt's sources
	Backports Backports
}

// Backports selects which of a release's backports a host receives.
type Backports string

// The zero value selects no backports.
const (
	Installed  Backports = "installed"  // every package that has a backport
	Downloaded Backports = "downloaded" // QEMU and libvirt, for an upgrade without a package server
)

// distributionRecipe accepts expired indexes, because a mirror may be a snapshot. It uses the keyring of the default
// hosts, which includes the keys of Debian's next release.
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

// Prepare builds the distribution's root file system, unless it is cached. This takes a few minutes and 1 GB. Guests
// use the default kernel.
func (d Distribution) Prepare(ctx context.Context, progress io.Writer) (Paths, error) {
	p, err := Prepare(ctx, progress)
	if err != nil {
		return Paths{}, err
	}
	t := tree{
		name: d.Suite, what: "hosts of Debian " + d.Suite + ", once (a few minutes, 1 GB)", below: p.Root,
		recipe: fmt.Sprintf("suite=%s backports=%s\n%s", d.Suite, d.Backports, distributionRecipe),
	}
	p.Root, err = t.get(ctx, progress)
	return p, err
}
