package virt

import (
	"context"
	"slices"

	"libvirt.org/go/libvirt"
)

// Kind is what happened to a domain.
type EventKind string

// The kinds. The first group are ends: the guest does not run any more.
const (
	EventCrashed   EventKind = "crashed"               // QEMU died or failed
	EventShutDown  EventKind = "shutdown-by-guest"     // the guest switched itself off, asked or not
	EventDestroyed EventKind = "destroyed-by-operator" // virsh destroy, or another client of libvirt
	EventMigrated  EventKind = "migrated"              // an ordinary migration to another host
	EventSaved     EventKind = "saved"                 // virsh save or managedsave
	EventReverted  EventKind = "reverted"              // a snapshot replaced it

	EventStarted     EventKind = "started"
	EventDefined     EventKind = "defined" // or defined anew
	EventPaused      EventKind = "paused"
	EventResumed     EventKind = "resumed"
	EventPanicked    EventKind = "panicked"    // the guest's kernel said so; what becomes of it, its on_crash says
	EventReset       EventKind = "reset"       // the guest boots again in the same QEMU
	EventWatchdog    EventKind = "watchdog"    // the guest's watchdog fired; what QEMU did is in the detail
	EventReconnected EventKind = "reconnected" // no domain's: events may have been missed before
)

// Event is something that happened to a domain.
type Event struct {
	Domain string // its name; empty for Reconnected
	Kind   EventKind
	Detail string // for the operator's eyes
	End    End    // EndNone unless the guest's run is over
}

// End is how a guest's run ended.
type End int

// The ways a run ends. EndNone: it has not.
const (
	EndNone End = iota
	EndByRequest
	EndCrash
	EndPanic // libvirt has ended it after Panicked; its event and its state say EndCrash
)

var ends = []EventKind{EventCrashed, EventShutDown, EventDestroyed, EventMigrated, EventSaved, EventReverted}

var stopped = map[int]EventKind{
	int(libvirt.DOMAIN_EVENT_STOPPED_SHUTDOWN):      EventShutDown,
	int(libvirt.DOMAIN_EVENT_STOPPED_DESTROYED):     EventDestroyed,
	int(libvirt.DOMAIN_EVENT_STOPPED_CRASHED):       EventCrashed,
	int(libvirt.DOMAIN_EVENT_STOPPED_FAILED):        EventCrashed,
	int(libvirt.DOMAIN_EVENT_STOPPED_MIGRATED):      EventMigrated,
	int(libvirt.DOMAIN_EVENT_STOPPED_SAVED):         EventSaved,
	int(libvirt.DOMAIN_EVENT_STOPPED_FROM_SNAPSHOT): EventReverted,
	int(libvirt.DOMAIN_EVENT_STOPPED_RECREATED):     EventReverted,
}

// happened has libvirt's lifecycle events but for the ends.
var happened = map[libvirt.DomainEventType]Event{
	libvirt.DOMAIN_EVENT_CRASHED: {Kind: EventPanicked, Detail: "the guest's kernel panicked"},
	libvirt.DOMAIN_EVENT_STARTED: {Kind: EventStarted}, libvirt.DOMAIN_EVENT_DEFINED: {Kind: EventDefined}, libvirt.DOMAIN_EVENT_SUSPENDED: {Kind: EventPaused}, libvirt.DOMAIN_EVENT_RESUMED: {Kind: EventResumed},
}

// translate names libvirt's lifecycle event; ok is false for one nobody asks for.
func translate(event libvirt.DomainEventType, detail int) (e Event, ok bool) {
	if event != libvirt.DOMAIN_EVENT_STOPPED {
		e, ok = happened[event]
		return e, ok
	}
	if e.Kind, ok = stopped[detail]; !ok {
		e.Kind = EventCrashed // an end of a sort that this libvirt does not know
	}
	e.End = EndByRequest
	if e.Kind == EventCrashed {
		e.End = EndCrash
	}
	if detail == int(libvirt.DOMAIN_EVENT_STOPPED_FAILED) {
		e.Detail = "QEMU exited unexpectedly"
	}
	return e, true
}

// lifecycle is called on libvirt's event loop, which must not wait.
func (h *Host) lifecycle(_ *libvirt.Connect, d *libvirt.Domain, raw *libvirt.DomainEventLifecycle) {
	if e, ok := translate(raw.Event, raw.Detail); ok {
		h.tell(d, e)
	}
}

// reset is called as lifecycle is.
func (h *Host) reset(_ *libvirt.Connect, d *libvirt.Domain) { h.tell(d, Event{Kind: EventReset}) }

func (h *Host) tell(d *libvirt.Domain, e Event) {
	if name, err := d.GetName(); err == nil {
		e.Domain = name
		h.notify(e)
	}
}

var watchdogActions = map[libvirt.DomainEventWatchdogAction]string{
	libvirt.DOMAIN_EVENT_WATCHDOG_NONE: "nothing", libvirt.DOMAIN_EVENT_WATCHDOG_PAUSE: "paused it",
	libvirt.DOMAIN_EVENT_WATCHDOG_RESET: "reset it", libvirt.DOMAIN_EVENT_WATCHDOG_POWEROFF: "powered it off",
	libvirt.DOMAIN_EVENT_WATCHDOG_SHUTDOWN: "shut it down", libvirt.DOMAIN_EVENT_WATCHDOG_DEBUG: "nothing",
	libvirt.DOMAIN_EVENT_WATCHDOG_INJECTNMI: "sent it an NMI",
}

// watchdog is called as lifecycle is.
func (h *Host) watchdog(_ *libvirt.Connect, d *libvirt.Domain, raw *libvirt.DomainEventWatchdog) {
	h.tell(d, Event{Kind: EventWatchdog, Detail: "the guest's watchdog fired; QEMU's action: " + watchdogActions[raw.Action]})
}

// Events are what happens to domains from now on, until ctx ends: of the kinds given, or
// the ends and troubles of guests when none is given. The channel holds 64; a reader that is slower
// loses events, as does a host that libvirtd is restarted on, so look again now and then.
func (h *Host) Events(ctx context.Context, kinds ...EventKind) <-chan Event {
	if len(kinds) == 0 {
		kinds = append(slices.Clone(ends), EventPanicked, EventReset, EventWatchdog)
	}
	events := make(chan Event, 64)
	h.readers.Store(events, kinds)
	context.AfterFunc(ctx, func() { h.readers.Delete(events) })
	return events
}

func (h *Host) notify(e Event) {
	h.readers.Range(func(events, kinds any) bool {
		if slices.Contains(kinds.([]EventKind), e.Kind) {
			select {
			case events.(chan Event) <- e:
			default:
			}
		}
		return true
	})
}
