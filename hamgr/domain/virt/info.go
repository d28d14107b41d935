package virt

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/qmp/colo"
)

// NIC is a network interface of a domain that has a tap device.
type NIC = hostnet.NIC

// Info describes a domain at one moment.
type Info struct {
	Name        string
	UUID        string
	State       string // one of the constants in state.go, such as "running" or "shut off"
	Reason      string // libvirt's reason for State; empty if it gives none
	End         End    // how the domain last stopped, if it is off or has crashed
	PID         int    // of QEMU; 0 if the domain is inactive or the PID is unknown
	MemoryBytes uint64
	Emulator    string // the path of the QEMU binary
	Machine     string // the machine type
	KVM         bool
	QEMUVersion string // such as 11.1.3; set by Lookup if the guest is running, paused or asleep
	NICs        []NIC

	// XML describes the guest so that another host can continue to run it; see PortableXML. It contains secrets.
	XML string
	// Domain is the domain's current XML on this host, parsed, without secrets.
	Domain *libvirtxml.Domain
}

// Definition returns the guest's XML as its user wrote it, for booting it on another host. It contains secrets.
func (i Info) Definition() (string, error) { return UserXML(i.XML) }

var aliasPattern = regexp.MustCompile(`<alias name="([^"]+)"`)

// Devices returns the sorted aliases of a running domain's devices, and an entry with its number of CPUs. The result
// changes when a device or a CPU is attached or detached.
func (i Info) Devices() (names []string, err error) {
	text, err := i.Domain.Marshal()
	if err != nil {
		return nil, fmt.Errorf("list the devices of %s: %w", i.Name, err)
	}

	for _, match := range aliasPattern.FindAllStringSubmatch(text, -1) {
		names = append(names, match[1])
	}
	if cpus := i.Domain.VCPU; cpus != nil {
		names = append(names, fmt.Sprint(cpus.Current, " of ", cpus.Value, " CPUs"))
	}
	slices.Sort(names)
	return names, nil
}

// Stays returns the guest's migration blocker: why it cannot be migrated live. It returns "" if nothing in the
// definition prevents that.
func (i Info) Stays() string {
	if len(guestxml.Devices(i.Domain).Hostdevs) > 0 {
		return "it uses host devices (hostdev)"
	}
	return ""
}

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

// CountSnapshots returns the number of a guest's libvirt snapshots for a warning, or 0 if it is unknown.
func (h *Host) CountSnapshots(ctx context.Context, name string) int {
	count, _ := queryDomain(ctx, h, name, "count the snapshots of "+name, alwaysRetry,
		func(d *libvirt.Domain) (int, error) { return d.SnapshotNum(0) })
	return count
}
