package lab

import (
	"context"
	"io"
)

// guestfsPackages also puts the guests' kernel where libguestfs looks for one. The hosts do not start the services of the
// packages on which libguestfs depends.
const guestfsPackages = `-t trixie-backports qemu-utils
DEBIAN_FRONTEND=noninteractive chroot "$ram/host" apt-get install -y --no-install-recommends guestfs-tools
for unit in lvm2 blk-availability dm-event md grub; do rm -f "$ram/host"/etc/systemd/system/*.wants/$unit*; done
chroot "$ram/host" sh -ec 'cp /opt/kernel/boot/* /boot
cp -a /opt/kernel/usr/lib/modules /usr/lib
depmod "$(ls /opt/kernel/usr/lib/modules)"'`

// PrepareGuestfs is Prepare for hosts that also have the tools of libguestfs.
func PrepareGuestfs(ctx context.Context, progress io.Writer) (Paths, error) {
	return prepareWith(ctx, progress, "guestfs", "hosts with libguestfs, once (about a minute)", guestfsPackages)
}
