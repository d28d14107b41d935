package virt

import (
	"cmp"
	"context"
	"slices"

	"libvirt.org/go/libvirt"
)

// EventKind is the type of an Event.
type EventKind string

// Events after which the guest is no longer running on this host.
const (
	EventCrashed   EventKind = "crashed"               // QEMU died or failed
	EventShutDown  EventKind = "shutdown-by-guest"     // the guest powered itself off, on request or not
	EventDestroyed EventKind = "destroyed-by-operator" // by virsh destroy, or by another libvirt client
	EventMigrated  EventKind = "migrated"              // libvirt migrated the guest to another host
	EventSaved     EventKind = "saved"                 // by virsh save or virsh managedsave
	EventReverted  EventKind = "reverted"              // the guest was reverted to a snapshot
)

// Other events.
const (
	EventStarted     EventKind = "started"
	EventDefined     EventKind = "defined" // a definition was created or changed
	EventPaused      EventKind = "paused"
	EventResumed     EventKind = "resumed"
	EventPanicked    EventKind = "panicked"    // the guest's kernel panicked; its on_crash setting decides what follows
	EventReset       EventKind = "reset"       // the guest reboots within the same QEMU
	EventWatchdog    EventKind = "watchdog"    // the guest's watchdog fired; Detail has QEMU's action
	EventReconnected EventKind = "reconnected" // the connection to libvirt was restored, so events may have been missed
)

// EventDiskJobDone means that a block job has completed, which may have switched a disk to another image.
const EventDiskJobDone EventKind = "disk-job-done"

// Event is a change in the state of a domain.
type Event struct {
	Domain string // the domain's name; empty for EventReconnected
	Kind   EventKind
	Detail string // for the operator; may be empty
	End    End    // EndNone unless the guest has stopped
}

// End is the way in which a guest stopped.
type End int

// The values of End.
const (
	EndNone      End = iota // the guest has not stopped
	EndByRequest            // the guest or an operator stopped it deliberately
	EndCrash                // QEMU died, or libvirt gave up on it
	// EndPanic means that libvirt stopped the guest after a kernel panic. libvirt reports that as EndCrash, so only a
	// caller that has seen EventPanicked can tell them apart.
	EndPanic
)

// eventBuffer is the capacity of a subscriber's channel.
const eventBuffer = 64

// Events returns a channel with the events of the given kinds, until ctx is done. By default it has the events that
// stop a guest, and panics, resets and watchdog alarms. Events are lost if the reader falls behind or libvirtd
// restarts, so callers must also poll from time to time.
func (h *Host) Events(ctx context.Context, kinds ...EventKind) <-chan Event {
	if len(kinds) == 0 {
		kinds = []EventKind{
			EventCrashed, EventShutDown, EventDestroyed, EventMigrated, EventSaved, EventReverted,
			EventPanicked, EventReset, EventWatchdog,
		}
	}
	events := make(chan Event, eventBuffer)
	h.subscribers.Store(events, kinds)
	context.AfterFunc(ctx, func() { h.subscribers.Delete(events) })
	return events
}

// publish sends an event to its subscribers. It runs on libvirt's event loop, so it must not block.
func (h *Host) publish(e Event) {
	for events, kinds := range h.subscribers.Range {
		if slices.Contains(kinds.([]EventKind), e.Kind) {
			select {
			case events.(chan Event) <- e:
			default:
			}
		}
	}
}

func (h *Host) publishFor(d *libvirt.Domain, e Event) {
	if name, err := d.GetName(); err == nil {
		e.Domain = name
		h.publish(e)
	}
}

func (h *Host) onLifecycle(_ *libvirt.Connect, d *libvirt.Domain, raw *libvirt.DomainEventLifecycle) {
	if raw.Event == libvirt.DOMAIN_EVENT_STOPPED {
		reason := libvirt.DomainEventStoppedDetailType(raw.Detail)
		h.publishFor(d, cmp.Or(stopEvents[reason], Event{Kind: EventCrashed, End: EndCrash}))
	} else if e, ok := lifecycleEvents[raw.Event]; ok {
		h.publishFor(d, e)
	}
}

func (h *Host) onReset(_ *libvirt.Connect, d *libvirt.Domain) {
	h.publishFor(d, Event{Kind: EventReset})
}

func (h *Host) onBlockJob(_ *libvirt.Connect, d *libvirt.Domain, raw *libvirt.DomainEventBlockJob) {
	if raw.Status == libvirt.DOMAIN_BLOCK_JOB_COMPLETED {
		h.publishFor(d, Event{Kind: EventDiskJobDone})
	}
}

func (h *Host) onWatchdog(_ *libvirt.Connect, d *libvirt.Domain, raw *libvirt.DomainEventWatchdog) {
	detail := "the guest's watchdog fired; QEMU's action: " + watchdogActions[raw.Action]
	h.publishFor(d, Event{Kind: EventWatchdog, Detail: detail})
}

// lifecycleEvents has the lifecycle events that hamgr uses, except those that stop a domain.
var lifecycleEvents = map[libvirt.DomainEventType]Event{
	libvirt.DOMAIN_EVENT_CRASHED:   {Kind: EventPanicked, Detail: "the guest's kernel panicked"},
	libvirt.DOMAIN_EVENT_STARTED:   {Kind: EventStarted},
	libvirt.DOMAIN_EVENT_DEFINED:   {Kind: EventDefined},
	libvirt.DOMAIN_EVENT_SUSPENDED: {Kind: EventPaused},
	libvirt.DOMAIN_EVENT_RESUMED:   {Kind: EventResumed},
}

// stopEvents has the events for a stopped domain. Any other reason counts as a crash.
var stopEvents = map[libvirt.DomainEventStoppedDetailType]Event{
	libvirt.DOMAIN_EVENT_STOPPED_SHUTDOWN:      {Kind: EventShutDown, End: EndByRequest},
	libvirt.DOMAIN_EVENT_STOPPED_DESTROYED:     {Kind: EventDestroyed, End: EndByRequest},
	libvirt.DOMAIN_EVENT_STOPPED_MIGRATED:      {Kind: EventMigrated, End: EndByRequest},
	libvirt.DOMAIN_EVENT_STOPPED_SAVED:         {Kind: EventSaved, End: EndByRequest},
	libvirt.DOMAIN_EVENT_STOPPED_FROM_SNAPSHOT: {Kind: EventReverted, End: EndByRequest},
	libvirt.DOMAIN_EVENT_STOPPED_RECREATED:     {Kind: EventReverted, End: EndByRequest},
	libvirt.DOMAIN_EVENT_STOPPED_FAILED:        {Kind: EventCrashed, End: EndCrash, Detail: "QEMU exited unexpectedly"},
}

var watchdogActions = map[libvirt.DomainEventWatchdogAction]string{
	libvirt.DOMAIN_EVENT_WATCHDOG_NONE:      "nothing",
	libvirt.DOMAIN_EVENT_WATCHDOG_PAUSE:     "paused it",
	libvirt.DOMAIN_EVENT_WATCHDOG_RESET:     "reset it",
	libvirt.DOMAIN_EVENT_WATCHDOG_POWEROFF:  "powered it off",
	libvirt.DOMAIN_EVENT_WATCHDOG_SHUTDOWN:  "shut it down",
	libvirt.DOMAIN_EVENT_WATCHDOG_DEBUG:     "nothing",
	libvirt.DOMAIN_EVENT_WATCHDOG_INJECTNMI: "sent it an NMI",
}
