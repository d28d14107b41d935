package virt

import (
	"slices"

	"libvirt.org/go/libvirt"
)

// This file translates libvirt's domain states and their reasons. A standby is a paused QEMU that hamgr keeps ready to
// take over a guest from another host. libvirt reports it as paused, and Info reports it as "waiting".

// The values of Info.State.
const (
	stateOff          = "shut off"
	stateRunning      = "running"
	statePaused       = "paused"
	stateCrashed      = "crashed" // the guest's kernel panicked, and its QEMU is preserved
	stateShuttingDown = "shutting down"
	stateAsleep       = "suspended by the guest"
	stateWaiting      = "waiting" // a standby that has not received its state yet
)

var stateNames = map[libvirt.DomainState]string{
	libvirt.DOMAIN_RUNNING:     stateRunning,
	libvirt.DOMAIN_BLOCKED:     stateRunning,
	libvirt.DOMAIN_PAUSED:      statePaused,
	libvirt.DOMAIN_SHUTOFF:     stateOff,
	libvirt.DOMAIN_CRASHED:     stateCrashed,
	libvirt.DOMAIN_SHUTDOWN:    stateShuttingDown,
	libvirt.DOMAIN_PMSUSPENDED: stateAsleep,
}

// Running reports whether the domain is running or paused. A waiting standby is neither.
func (i Info) Running() bool { return i.State == stateRunning || i.State == statePaused }

// Paused reports whether the domain is paused, as it also is while libvirt starts it.
func (i Info) Paused() bool { return i.State == statePaused }

// Sleeps reports whether the guest has suspended itself to RAM. Its QEMU still exists.
func (i Info) Sleeps() bool { return i.State == stateAsleep }

// Lives reports whether a QEMU still holds the guest: it is running, paused, asleep, or preserved after a panic.
func (i Info) Lives() bool { return i.Running() || i.Sleeps() || i.State == stateCrashed }

// ShuttingDown reports whether the domain's QEMU is exiting, or has exited without libvirt having noticed.
func (i Info) ShuttingDown() bool { return i.State == stateShuttingDown }

// IsOff reports whether the domain is defined but has no QEMU.
func (i Info) IsOff() bool { return i.State == stateOff }

// NeverRan reports whether the domain is off and has not run since libvirtd started. A failed start is not a run.
func (i Info) NeverRan() bool { return i.IsOff() && (i.Reason == "" || i.Reason == reasonFailed) }

// domainState is the result of virDomainGetState. The meaning of reason depends on code.
type domainState struct {
	code   libvirt.DomainState
	reason int
}

func stateOf(d *libvirt.Domain) (domainState, error) {
	code, reason, err := d.GetState()
	return domainState{code, reason}, err
}

// stopped reports whether the domain is off or has crashed.
func (s domainState) stopped() bool {
	return s.code == libvirt.DOMAIN_SHUTOFF || s.code == libvirt.DOMAIN_CRASHED
}

func (s domainState) pausedFor(reason libvirt.DomainPausedReason) bool {
	return s == domainState{libvirt.DOMAIN_PAUSED, int(reason)}
}

// mayBeStandby reports whether the domain was started paused, like a standby. libvirt gives the same reason for a
// guest that a user has suspended, but not for one that is paused for a checkpoint.
func (s domainState) mayBeStandby() bool {
	return s.pausedFor(libvirt.DOMAIN_PAUSED_USER) || s.pausedFor(libvirt.DOMAIN_PAUSED_STARTING_UP)
}

// migrated reports whether libvirt is migrating the domain, or has migrated it to this host.
func (s domainState) migrated() bool {
	arrived := domainState{libvirt.DOMAIN_RUNNING, int(libvirt.DOMAIN_RUNNING_MIGRATED)}
	return s == arrived || s.pausedFor(libvirt.DOMAIN_PAUSED_MIGRATION)
}

// deliberateStops are the reasons for which a domain is off because somebody wanted that. Otherwise QEMU died, or a
// restarted libvirtd gave up on a QEMU whose monitor did not respond.
var deliberateStops = []libvirt.DomainShutoffReason{
	libvirt.DOMAIN_SHUTOFF_SHUTDOWN, libvirt.DOMAIN_SHUTOFF_DESTROYED, libvirt.DOMAIN_SHUTOFF_MIGRATED,
	libvirt.DOMAIN_SHUTOFF_SAVED, libvirt.DOMAIN_SHUTOFF_FROM_SNAPSHOT,
}

func (s domainState) end() End {
	switch {
	case !s.stopped():
		return EndNone
	case s.code == libvirt.DOMAIN_SHUTOFF && slices.Contains(deliberateStops, libvirt.DomainShutoffReason(s.reason)):
		return EndByRequest
	}
	return EndCrash
}

// The values of Info.Reason on which decisions depend.
const (
	ReasonStartingUp = "starting up"
	ReasonShutDown   = "shut down"
	ReasonMigrated   = "migrated"
	ReasonSaved      = "saved"
	reasonFailed     = "failed"

	ReasonFromSnapshot = "from snapshot"
)

// reasonNames has the names of libvirt's reasons for each state, indexed by their numbers (virDomain*Reason).
var reasonNames = map[libvirt.DomainState][]string{
	libvirt.DOMAIN_RUNNING: {
		"", "booted", "migrated", "restored", ReasonFromSnapshot, "unpaused", "migration cancelled", "save cancelled",
		"woken up", "crashed", "post-copy", "post-copy failed",
	},
	libvirt.DOMAIN_PAUSED: {
		"", "by user", "migrating", "saving", "dumping", "disk I/O error", "watchdog", ReasonFromSnapshot, "shutting down",
		"snapshot", "crashed", ReasonStartingUp, "post-copy", "post-copy failed", "libvirt could not resume it",
	},
	libvirt.DOMAIN_SHUTOFF: {
		"", ReasonShutDown, "destroyed", "crashed", ReasonMigrated, ReasonSaved, reasonFailed, ReasonFromSnapshot,
		"its host's libvirt lost it",
	},
}

func (s domainState) reasonName() string {
	if names := reasonNames[s.code]; s.reason >= 0 && s.reason < len(names) {
		return names[s.reason]
	}
	return ""
}
