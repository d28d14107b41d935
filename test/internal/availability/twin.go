package availability

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A protected guest is compared with its twin: an unprotected guest on the same first host, storage and network.

const (
	// Gap is the longest time without a response that does not count as silence.
	Gap = time.Second
	// TwinAllowance is how much longer than its twin a guest may be silent during one fault, in total.
	TwinAllowance = 5 * time.Second
)

// Exception is a row of the manual's table of the events in which a guest can be worse off than its twin.
type Exception struct {
	Event, Reason string        // the manual's descriptions
	Kinds         []Kind        // the faults to which it applies
	Mode          core.Mode     // the only mode to which it applies; empty for all
	Silence       time.Duration // replaces TwinAllowance
	PlusDuration  bool          // the duration of the faults is added to Silence
	MayReboot     bool          // in restart mode, the guest may be rebooted although it is unharmed
}

// AllowedReboot is the exception that adds to the others. The guest's boot time comes on top of its Silence.
var AllowedReboot = Exception{
	Event: "A reboot is allowed", Reason: "The fault may end while the guest shuts down or boots",
	Silence: RebootAllowance,
}

// Exceptions lists all other exceptions.
var Exceptions = []Exception{
	{
		Event:  "The primary loses the management network, and has no second one",
		Reason: "The other hosts cannot tell this from a dead host",
		Kinds:  []Kind{PrimaryCutOff}, Silence: limits[PrimaryCutOff].Silence, MayReboot: true,
	},
	{
		Event:  "hamgr exits on the primary",
		Reason: "Output is held until hamgr is back, or until the guest is rebooted after a minute",
		Kinds:  []Kind{DaemonDown}, Mode: core.ModeRestart, Silence: limits[DaemonDown].Silence,
	},
	{
		Event:  "hamgr hangs on the primary, or exits in another mode",
		Reason: "Output is held, and a hung daemon looks like a dead host",
		Kinds:  []Kind{ProcessFails, DaemonDown}, Silence: limits[ProcessFails].Silence, MayReboot: true,
	},
	{
		Event:  "The host to which the guest has moved loses the guests' network",
		Reason: "Another live migration takes time, or is impossible",
		Kinds:  []Kind{NewHostCutOff}, Mode: core.ModeRestart, Silence: TwinAllowance, PlusDuration: true,
	},
	{
		Event: "The backup host or the replica fails", Reason: "Output is held until the managers let the guest run alone",
		Kinds: []Kind{BackupFails, MemoryShort}, Silence: limits[BackupFails].Silence,
	},
	{
		Event: "The management network is slow or loses packets", Reason: "Each response waits for a commit",
		Kinds: []Kind{BadLink}, Silence: TwinAllowance, PlusDuration: true,
	},
	{
		Event:  "The primary's disk is slow or stalls",
		Reason: "Each checkpoint waits for the disk, including the last one before the move",
		Kinds:  []Kind{PrimaryDiskFails}, Silence: limits[PrimaryDiskFails].Silence,
	},
	{
		Event:  "Storage is slow or stalls on both of the guest's hosts",
		Reason: "QEMU pauses the guest until its disks are flushed",
		Kinds:  []Kind{StorageStalls}, Silence: TwinAllowance, PlusDuration: true,
	},
	{ // No test needs this exception or the next, because the guests in the tests write steadily and little.
		Event:  "The primary's disk is slow, and the guest writes over 16 MiB for each checkpoint",
		Reason: "hamgr cannot tell this from a disk that the guest saturates, and does not move the guest",
		Mode:   core.Buffer, Silence: TwinAllowance, PlusDuration: true,
	},
	{
		Event:  "The disk of an idle guest has failed, and replication breaks off",
		Reason: "Output is held to keep the only good copy complete, and the guest is rebooted after a minute",
		Mode:   core.ModeRestart, Silence: limits[DaemonDown].Silence,
	},
	{
		Event: "Several nodes fail together, or the only network between them", Reason: "Output is held while the managers have no majority",
		Kinds: []Kind{Several}, Silence: limits[Several].Silence, PlusDuration: true,
	},
}

// Comparison is what happened to a guest and to its twin.
type Comparison struct {
	Mode     core.Mode
	Faults   []Kind        // one entry for each fault that could affect the guest
	Duration time.Duration // for which any of them was active

	Silence, TwinSilence time.Duration // the sums of the times without a response that exceeded Gap

	Rebooted bool
	Boot     time.Duration // from the start of QEMU until the first response
	// Harmed means that a reboot was justified when it began. The guest had lost its host or its QEMU, had received an
	// I/O error, or had been cut off or blocked for core.RebootPatience.
	Harmed bool
}

// ErrRebooted means that a guest has lost its memory needlessly.
var ErrRebooted = errors.New("the guest was rebooted, although it had seen no I/O error, and had not been cut off for a minute")

// Check returns an error if the guest was worse off than its twin, and no exception allows that.
func (c Comparison) Check() error {
	var allowed, duration time.Duration
	mayReboot := c.Harmed
	for _, kind := range c.Faults {
		e := exceptionFor(kind, c.Mode)
		allowed += e.Silence
		mayReboot = mayReboot || e.MayReboot && c.Mode == core.ModeRestart
		if e.PlusDuration {
			duration = c.Duration
		}
	}
	allowed = max(allowed, TwinAllowance) + duration
	if c.Rebooted {
		allowed += AllowedReboot.Silence + c.Boot
	}

	switch {
	case c.Rebooted && !mayReboot:
		return ErrRebooted
	case c.Silence > c.TwinSilence+allowed:
		return fmt.Errorf("the guest was silent for %v and its unprotected twin for %v, but only %v more are allowed",
			c.Silence.Round(time.Millisecond), c.TwinSilence.Round(time.Millisecond), allowed)
	}
	return nil
}

// exceptionFor returns the first exception that applies, or else the rule itself.
func exceptionFor(kind Kind, mode core.Mode) Exception {
	for _, e := range Exceptions {
		if slices.Contains(e.Kinds, kind) && (e.Mode == "" || e.Mode == mode) {
			return e
		}
	}
	return Exception{Silence: TwinAllowance}
}
