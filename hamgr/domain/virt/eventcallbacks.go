package virt

import (
	"cmp"

	"libvirt.org/go/libvirt"
)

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
