package lab

import (
	"context"
	"io"
	"path/filepath"
	"strings"
)

// guestfsPackages also puts the guests' kernel where libguestfs looks for one. The hosts do not start the services of
// LVM and mdadm, on which the package depends.
const guestfsPackages = `guestfs-tools
rm -f "$ram/host"/etc/systemd/system/*.wants/lvm2* "$ram/host"/etc/systemd/system/*.wants/blk-availability* \
  "$ram/host"/etc/systemd/system/*.wants/dm-event* "$ram/host"/etc/systemd/system/*.wants/md*
chroot "$ram/host" sh -ec 'cp /opt/kernel/boot/* /boot
cp -a /opt/kernel/usr/lib/modules /usr/lib
depmod "$(ls /opt/kernel/usr/lib/modules)"'`

// PrepareGuestfs is PrepareDebian for hosts that also have the tools of libguestfs.
func PrepareGuestfs(ctx context.Context, progress io.Writer) (Paths, error) {
	p, err := PrepareDebian(ctx, progress)
	if err != nil {
		return Paths{}, err
	}
	recipe := strings.Replace(managedRecipe, "python3-apt", guestfsPackages, 1)
	t := tree{name: "guestfs", what: "hosts with libguestfs, once (about two minutes)", recipe: recipe, below: p.Root}
	above, err := t.get(ctx, progress)
	p.Root = filepath.Join(above, "upper") + ":" + p.Root
	return p, err
}
