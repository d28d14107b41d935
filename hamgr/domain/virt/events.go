package virt

import (
	"context"
	"slices"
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
