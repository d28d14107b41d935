package lab

import (
	"context"
	"io"
	"path/filepath"
	"strings"
)

// PrepareCockpit is Prepare for stock hosts that also have NetworkManager, and Cockpit with its page for virtual
// machines.
func PrepareCockpit(ctx context.Context, progress io.Writer) (Paths, error) {
	return prepareWith(ctx, progress, "cockpit", "hosts with NetworkManager and Cockpit, once (about two minutes)",
		"network-manager cockpit-ws cockpit-system cockpit-machines")
}

// PrepareLVM is Prepare for hosts that also have LVM, and libvirt's pools of logical volumes.
func PrepareLVM(ctx context.Context, progress io.Writer) (Paths, error) {
	return prepareWith(ctx, progress, "lvm", "hosts with LVM, once (a few seconds)",
		"lvm2 libvirt-daemon-driver-storage-logical")
}

// PrepareDRBD is Prepare for hosts that also have DRBD's tools.
func PrepareDRBD(ctx context.Context, progress io.Writer) (Paths, error) {
	return prepareWith(ctx, progress, "drbd", "hosts with DRBD's tools, once (a few seconds)", "drbd-utils")
}

// PrepareAppliance is Prepare for hosts that also have a SIP phone, two routers and a file server, from which a test can
// assemble a guest. The hosts do not start these programs.
func PrepareAppliance(ctx context.Context, progress io.Writer) (Paths, error) {
	return prepareWith(ctx, progress, "appliance", "hosts with baresip, BIRD, keepalived and Samba, once (about a minute)",
		`baresip-core bird2 keepalived samba smbclient busybox-static
for unit in bird keepalived smbd nmbd samba; do rm -f "$ram/host"/etc/systemd/system/*.wants/$unit*; done`)
}

func prepareWith(ctx context.Context, progress io.Writer, name, what, packages string) (Paths, error) {
	p, err := Prepare(ctx, progress)
	if err != nil {
		return Paths{}, err
	}
	t := tree{name: name, what: what, recipe: strings.Replace(managedRecipe, "python3-apt", packages, 1), below: p.Root}
	above, err := t.get(ctx, progress)
	p.Root = filepath.Join(above, "upper") + ":" + p.Root
	return p, err
}
