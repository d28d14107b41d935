package virt

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/qmp/colo"
)

// NIC is hostnet.NIC.
type NIC = hostnet.NIC

// Info is what hamgr wants to know of a domain.
type Info struct {
	Name        string
	UUID        string
	State       string // running, paused, shut off, crashed, shutting down; waiting: a standby
	Reason      string // of the state, in libvirt's words
	End         End    // how its last run ended
	PID         int    // of QEMU; 0 when it is not active or not found
	MemoryBytes uint64
	Emulator    string
	Machine     string
	KVM         bool
	QEMUVersion string // such as 11.1.3; of a running or paused domain
	NICs        []NIC
	XML         string // fit to let the same guest run on elsewhere, with its secrets
	Domain      *libvirtxml.Domain
}

// Definition is the guest's XML in its user's words, fit to start it anew elsewhere, with its secrets.
func (i Info) Definition() (string, error) { return UserXML(i.XML) }

var aliases = regexp.MustCompile(`<alias name="([^"]+)"`)

// Devices are libvirt's names of a running domain's devices, and how many CPUs it has. They are others once somebody has attached or
// detached one.
func (i Info) Devices() (names []string, err error) {
	text, err := i.Domain.Marshal()
	for _, found := range aliases.FindAllStringSubmatch(text, -1) {
		names = append(names, found[1])
	}
	if cpus := i.Domain.VCPU; cpus != nil {
		names = append(names, fmt.Sprint(cpus.Current, " of ", cpus.Value, " CPUs"))
	}
	slices.Sort(names)
	return names, err
}

// Running says that the domain's QEMU is there and not waiting to be restored.
func (i Info) Running() bool { return i.State == stateRunning || i.State == statePaused }

// Sleeps says that the guest has suspended itself to memory: its QEMU is there.
func (i Info) Sleeps() bool { return i.State == stateAsleep }

// IsOff says that the domain is defined, and has no QEMU.
func (i Info) IsOff() bool { return i.State == stateOff }

// NeverRan says that the domain is off, and has not run since libvirt was started. A start may have failed.
func (i Info) NeverRan() bool { return i.State == stateOff && (i.Reason == "" || i.Reason == "failed") }

const (
	stateOff     = "shut off"
	stateRunning = "running"
	statePaused  = "paused"
	stateEnding  = "shutting down"
	stateWaiting = "waiting"
	stateAsleep  = "suspended by the guest"
)

// versionLimit is how long a quick query to QEMU may take.
const QueryTimeout = 3 * time.Second

var stateNames = map[libvirt.DomainState]string{
	libvirt.DOMAIN_RUNNING: stateRunning, libvirt.DOMAIN_BLOCKED: stateRunning, libvirt.DOMAIN_PAUSED: statePaused,
	libvirt.DOMAIN_SHUTOFF: stateOff, libvirt.DOMAIN_CRASHED: "crashed", libvirt.DOMAIN_SHUTDOWN: stateEnding,
	libvirt.DOMAIN_PMSUSPENDED: stateAsleep,
}

// Lookup describes a domain. A QEMU that has died is "shutting down" until libvirt has
// noticed. Errors: ErrNoDomain; one without an answer from a QEMU that hangs.
func (h *Host) Lookup(ctx context.Context, name string) (Info, error) {
	info, err := h.Inspect(ctx, name)
	if err != nil || !info.Running() && !info.Sleeps() {
		return info, err
	}
	if info.QEMUVersion, err = h.QEMUVersion(ctx, name); err != nil {
		return Info{}, err
	}
	return info, nil
}

// Inspect is Lookup without a question to QEMU, which may hang; so it has no QEMUVersion. Errors:
// ErrNoDomain.
func (h *Host) Inspect(ctx context.Context, name string) (Info, error) {
	return Bounded(ctx, "look up "+name, func() (info Info, err error) {
		err = h.lend(always, func(c *libvirt.Connect) error {
			return WithNamedDomain(c, name, func(d *libvirt.Domain) error {
				info, err = InspectDomain(d)
				return err
			})
		})
		return info, err
	})
}

// InspectDomain reads what libvirt knows by itself, without QEMU's monitor.
func InspectDomain(d *libvirt.Domain) (Info, error) {
	state, reason, err := d.GetState()
	if err != nil {
		return Info{}, err
	}
	active := state != libvirt.DOMAIN_SHUTOFF && state != libvirt.DOMAIN_CRASHED
	live, err := describeHung(d, 0)
	if err != nil {
		return Info{}, err
	}
	var info Info
	if err := info.read(live); err != nil {
		return Info{}, err
	}
	flags := libvirt.DOMAIN_XML_SECURE
	if active {
		flags |= libvirt.DOMAIN_XML_MIGRATABLE
		info.PID = QEMUPID(info.Name)
	}
	if info.XML, err = describeHung(d, flags); err != nil {
		return Info{}, err
	}
	if active {
		if info.XML, err = PortableXML(info.XML, live); err != nil {
			return Info{}, err
		}
	}
	info.State, info.End, info.Reason = stateNames[state], endOf(state, reason), reasonName(state, reason)
	switch {
	case pausedFromStart(state, reason) && IsStandby(info.Domain):
		info.State = stateWaiting
	case info.Running() && info.PID != 0 && !ProcessAlive(info.PID):
		info.State = stateEnding
	}
	return info, nil
}

// pausedFromStart says that a domain is paused because it was started so, or a user has paused it. A
// checkpoint pauses a guest for another reason.
func pausedFromStart(s libvirt.DomainState, reason int) bool {
	return s == libvirt.DOMAIN_PAUSED && (reason == int(libvirt.DOMAIN_PAUSED_USER) || reason == int(libvirt.DOMAIN_PAUSED_STARTING_UP))
}

// IsStandby says that a domain was started to wait for its state, and was not made an ordinary domain
// since.
func IsStandby(d *libvirtxml.Domain) bool {
	m := markIn(d)
	return m != nil && m.State == MarkWaiting
}

func endOf(s libvirt.DomainState, reason int) End {
	switch {
	case s == libvirt.DOMAIN_CRASHED:
		return EndCrash
	case s != libvirt.DOMAIN_SHUTOFF:
		return EndNone
	case slices.Contains(byRequest, libvirt.DomainShutoffReason(reason)):
		return EndByRequest
	}
	return EndCrash
}

// byRequest is why a domain is off that somebody wanted off. Else QEMU died, or libvirtd
// gave it up: so it does, when it is restarted, with one whose monitor does not answer.
var byRequest = []libvirt.DomainShutoffReason{libvirt.DOMAIN_SHUTOFF_SHUTDOWN, libvirt.DOMAIN_SHUTOFF_DESTROYED,
	libvirt.DOMAIN_SHUTOFF_MIGRATED, libvirt.DOMAIN_SHUTOFF_SAVED, libvirt.DOMAIN_SHUTOFF_FROM_SNAPSHOT}

// reasons are libvirt's, by state, in the order of their numbers (virDomain*Reason).
var reasons = map[libvirt.DomainState][]string{
	libvirt.DOMAIN_RUNNING: {"", "booted", "migrated", "restored", "from snapshot", "unpaused", "migration cancelled", "save cancelled", "woken up", "crashed", "post-copy", "post-copy failed"},
	libvirt.DOMAIN_PAUSED:  {"", "by user", "migrating", "saving", "dumping", "disk I/O error", "watchdog", "from snapshot", "shutting down", "snapshot", "crashed", "starting up", "post-copy", "post-copy failed", "libvirt could not resume it"},
	libvirt.DOMAIN_SHUTOFF: {"", "shut down", "destroyed", "crashed", "migrated", "saved", "failed", "from snapshot", "its host's libvirt lost it"},
}

func reasonName(s libvirt.DomainState, reason int) string {
	if names := reasons[s]; reason >= 0 && reason < len(names) {
		return names[reason]
	}
	return ""
}

// QEMUVersion asks QEMU. A monitor that does not answer is an error after versionLimit.
func (h *Host) QEMUVersion(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	v, err := colo.QueryVersion(ctx, h.Monitor(name))
	return v.String(), err
}

// Emulator is the program that libvirt runs for a guest of this host's architecture which
// names none, with KVM or without.
func (h *Host) Emulator(ctx context.Context, kvm bool) (string, error) {
	kind := "qemu"
	if kvm {
		kind = "kvm"
	}
	return Query(ctx, h, "get the emulator", func(c *libvirt.Connect) (string, error) { return FindEmulator(c, "", "", "", kind) })
}

func (i *Info) read(xml string) error {
	d, err := guestxml.Parse(xml)
	if err != nil {
		return err
	}
	i.Domain = d
	i.Name, i.UUID, i.KVM = d.Name, d.UUID, d.Type == "kvm"
	i.MemoryBytes = guestxml.MemoryOf(d)
	i.Machine, i.Emulator = guestxml.Machine(d).Machine, guestxml.Devices(d).Emulator
	i.NICs = NICsOf(d)
	return nil
}

func NICsOf(d *libvirtxml.Domain) (out []NIC) {
	for _, n := range guestxml.Devices(d).Interfaces {
		if n.Target == nil || n.Target.Dev == "" || n.MAC == nil || !guestxml.HasTap(n) {
			continue
		}
		nic := NIC{Tap: n.Target.Dev, MAC: n.MAC.Address, Filtered: n.FilterRef != nil}
		nic.OpenVSwitch = n.VirtualPort != nil && n.VirtualPort.Params != nil && n.VirtualPort.Params.OpenVSwitch != nil
		switch {
		case n.Source.Bridge != nil:
			nic.Bridge = n.Source.Bridge.Bridge
		case n.Source.Network != nil:
			nic.Bridge = n.Source.Network.Bridge
		}
		nic.Network = guestxml.NetworkOf(n)
		nic.Configured = n.VLan != nil || n.PortOptions != nil
		out = append(out, nic)
	}
	return out
}

// Stays is why a guest cannot move with its memory, as far as its definition tells; empty: it may be able to.
func (i Info) Stays() string {
	if len(guestxml.Devices(i.Domain).Hostdevs) > 0 {
		return "it uses host devices (hostdev)"
	}
	return ""
}
