package virt

import (
	"cmp"
	"context"
	"slices"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/qmp/colo"
)

// Lookup is Inspect plus the version of the domain's QEMU. It fails if that QEMU hangs. Errors: ErrNoDomain.
func (h *Host) Lookup(ctx context.Context, name string) (Info, error) {
	info, err := h.Inspect(ctx, name)
	if err != nil || !info.Running() && !info.Sleeps() {
		return info, err
	}
	info.QEMUVersion, err = h.QEMUVersion(ctx, name)
	if err != nil {
		return Info{}, err
	}
	if err := info.findLapsedOverrides(ctx, h.Monitor(name).Execute); err != nil {
		return Info{}, err
	}
	return info, nil
}

// QEMUVersion asks the domain's QEMU for its version, and waits at most QueryTimeout for the answer.
func (h *Host) QEMUVersion(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	v, err := colo.QueryVersion(ctx, h.Monitor(name))
	return v.String(), err
}

// Inspect describes a domain without asking its QEMU, so it also works while that QEMU hangs. A domain whose QEMU has
// died is "shutting down" until libvirt notices. Errors: ErrNoDomain.
func (h *Host) Inspect(ctx context.Context, name string) (Info, error) {
	op := "look up " + name
	return Bounded(ctx, op, func() (Info, error) {
		return runOnDomain(h, name, op, alwaysRetry, InspectDomain)
	})
}

// InspectDomain is Inspect for a domain that the caller has already looked up.
func InspectDomain(d *libvirt.Domain) (Info, error) {
	state, err := stateOf(d)
	if err != nil {
		return Info{}, err
	}
	live, err := domainXMLOrCached(d, 0)
	if err != nil {
		return Info{}, err
	}
	def, err := guestxml.Parse(live)
	if err != nil {
		return Info{}, err
	}

	info := Info{
		Name: def.Name, UUID: def.UUID, Domain: def,
		State: stateNames[state.code], Reason: state.reasonName(), End: state.end(),
		MemoryBytes: guestxml.MemoryOf(def), NICs: NICsOf(def),
		Emulator: guestxml.Devices(def).Emulator, Machine: guestxml.Machine(def).Machine, KVM: def.Type == "kvm",
	}
	if !state.stopped() {
		info.PID = QEMUPID(info.Name)
	}
	info.XML, err = transferableXML(d, state, live)
	if err != nil {
		return Info{}, err
	}
	if err := info.omitLapsedOverrides(); err != nil {
		return Info{}, err
	}

	switch {
	case state.mayBeStandby() && IsStandby(def):
		info.State = stateWaiting
	case info.Running() && info.PID != 0 && !ProcessAlive(info.PID):
		info.State = stateShuttingDown
	}
	return info, nil
}

// transferableXML returns Info.XML for a domain whose current XML is live.
func transferableXML(d *libvirt.Domain, state domainState, live string) (string, error) {
	if state.stopped() {
		return domainXMLOrCached(d, libvirt.DOMAIN_XML_SECURE)
	}
	migratable, err := domainXMLOrCached(d, MigratableXML)
	if err != nil {
		return "", err
	}
	return PortableXML(migratable, live)
}

// SnapshotNames returns the sorted names of the libvirt snapshots of all domains that have any, by UUID.
func (h *Host) SnapshotNames(ctx context.Context) (map[string][]string, error) {
	return Query(ctx, h, "list the snapshots", func(c *libvirt.Connect) (map[string][]string, error) {
		names := map[string][]string{}
		return names, ForEachDomain(c, libvirt.CONNECT_LIST_DOMAINS_HAS_SNAPSHOT, func(d *libvirt.Domain) error {
			uuid, uuidErr := d.GetUUIDString()
			list, err := d.SnapshotListNames(0)
			names[uuid] = slices.Sorted(slices.Values(list))
			return cmp.Or(uuidErr, err)
		})
	})
}

// CountSnapshots returns the number of a guest's libvirt snapshots for a warning, or 0 if it is unknown.
func (h *Host) CountSnapshots(ctx context.Context, name string) int {
	count, _ := queryDomain(ctx, h, name, "count the snapshots of "+name, alwaysRetry,
		func(d *libvirt.Domain) (int, error) { return d.SnapshotNum(0) })
	return count
}
