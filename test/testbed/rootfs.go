package testbed

import (
	"context"

	"github.com/hamgr/hamgr/test/lab"
)

// prepare returns the root file system of the lab's containers. For hosts of kind KVM, it also adds a bind mount with
// their machine.
func (o *Options) prepare(ctx context.Context) (lab.Paths, error) {
	prepare := lab.Prepare
	switch {
	case o.Distribution != nil:
		prepare = o.Distribution.Prepare
	case len(o.Storage) > 0:
		prepare = lab.PrepareStorageServers
	case o.Guestfs:
		prepare = lab.PrepareGuestfs
	case o.Debian: // This file system lacks what Ansible needs.
		prepare = lab.PrepareDebian
	case o.SPICE:
		prepare = lab.PrepareSPICE
	case o.Cockpit:
		prepare = lab.PrepareCockpit
	case o.LVM:
		prepare = lab.PrepareLVM
	case o.DRBD:
		prepare = lab.PrepareDRBD
	case o.Appliance:
		prepare = lab.PrepareAppliance
	case o.Empty:
		prepare = lab.PrepareManaged
	}
	hosts, err := prepare(ctx, o.Progress)
	if err != nil || o.Kind != lab.KVM {
		return hosts, err
	}
	containers := hosts
	if o.Distribution != nil { // Its QEMU may be too old to save a machine.
		if containers, err = lab.Prepare(ctx, o.Progress); err != nil {
			return containers, err
		}
	}
	machine, err := lab.PrepareKVM(ctx, containers, hosts, o.Progress)
	o.Binds = append(o.Binds, machine)
	return containers, err
}
