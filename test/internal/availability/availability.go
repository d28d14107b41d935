// Package availability defines how much each kind of fault may disturb a guest. test/chaos and test/sim enforce these
// limits, and docs/reference/outage-limits.md publishes them.
package availability

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Recovery is the most disruptive response that a fault may cause.
type Recovery int

// Each value permits everything that the previous ones do.
const (
	Stay       Recovery = iota // The guest keeps running on its host.
	KeepMemory                 // The guest may fail over, unless that would reboot it.
	FailOver                   // The guest may fail over, which reboots it in restart mode.
	Reboot                     // The guest may be rebooted in any mode.
)

// RebootAllowance is added to the limit of a guest that was rebooted. It covers the managers' wait before such a
// failover and the start of QEMU, but not the guest's own boot time.
var RebootAllowance = config.Default().Heartbeat.RebootDelay + 2*time.Second

// Limit is how much one kind of fault may disturb a guest.
type Limit struct {
	Fault        string        // describes the fault in errors and in the manual
	Silence      time.Duration // the longest time for which clients may get no response
	PlusDuration bool          // silence does not count while the fault is active
	Recovery     Recovery
}

// For returns the limit for a guest that was hit by faults of the given kinds.
func For(mode core.Mode, kinds ...Kind) Limit {
	// A routine job is no excuse for handling another fault slowly.
	if faults := slices.DeleteFunc(slices.Clone(kinds), func(k Kind) bool { return k == Routine }); len(faults) > 0 {
		kinds = faults
	} else if len(kinds) > 0 {
		return limits[Routine]
	}
	// A stalled disk on the backup host is no excuse for a slow failover, unless the guest has to boot from it.
	if i := slices.Index(kinds, BackupDiskStalls); i >= 0 && len(kinds) == 2 && mode != core.ModeRestart {
		limit := limits[kinds[1-i].in(mode)]
		limit.Silence = max(limit.Silence, limits[BackupDiskStalls].Silence)
		return limit
	}
	switch len(kinds) {
	case 0:
		return limits[Unrelated]
	case 1:
		return limits[kinds[0].in(mode)]
	}
	return limits[Several]
}

// Outcome is what happened to a guest during a test.
type Outcome struct {
	Mode       core.Mode
	Silence    time.Duration // without the guest's boot time, and without the faults' duration if the limit excuses it
	FailedOver bool
	Rebooted   bool
}

// Check returns an error if the outcome exceeds the limit.
func (l Limit) Check(o Outcome) error {
	forFailover, forReboot := KeepMemory, Reboot
	if o.Mode == core.ModeRestart {
		forFailover, forReboot = FailOver, FailOver
	}
	if o.Rebooted {
		l.Silence += RebootAllowance
	}
	switch {
	case o.Rebooted && l.Recovery < forReboot:
		return fmt.Errorf("the guest was rebooted, which is not allowed for %q", l.Fault)
	case o.FailedOver && l.Recovery < forFailover:
		return fmt.Errorf("the guest failed over, which is not allowed for %q", l.Fault)
	case o.Silence > l.Silence:
		return fmt.Errorf("clients got no response for %v, but the limit is %v for %q",
			o.Silence.Round(time.Millisecond), l.Silence, l.Fault)
	}
	return nil
}
