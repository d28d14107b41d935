package colo

import (
	"errors"
	"maps"
)

// The initial sync of a guest that dirties memory faster than the link can carry would never finish. QEMU's
// auto-converge capability then takes CPU time from the guest, in steps, until the sync catches up.
//
// QEMU lifts that throttle itself when the sync ends for any reason (migration_iteration_finish in
// migration/migration.c). That includes a crash of hamgr, which closes the socket. The capability cannot be switched
// off during a session, but QEMU resets the trigger at each checkpoint (migration/colo.c, since QEMU 6.2).

const capAutoConverge = "auto-converge"

// maxThrottle is the largest share of the guest's CPU time that QEMU can take, in percent.
const maxThrottle = 99

// maxThrottledCopies limits how often a guest's whole memory is sent at maxThrottle before the sync is abandoned.
const maxThrottledCopies = 3

// ErrNoConvergence means that the initial sync cannot catch up, even with the guest fully throttled.
var ErrNoConvergence = errors.New("the initial sync cannot catch up, even with the guest throttled by 99%; " +
	"use a faster link, raise sync_mib_per_s, or protect the guest when it is less busy")

// throttle holds QEMU's parameters for auto-converge. The numbers are percentages of the guest's CPU time.
type throttle struct {
	initial, increment, limit int
	// proportional makes a step only as large as the measured dirty rate requires, up to increment.
	proportional bool
}

var (
	// syncThrottle needs fewer steps than the default. Each step takes two passes, and passes can take minutes.
	syncThrottle = throttle{initial: 30, increment: 50, limit: maxThrottle, proportional: true}
	// sessionThrottle is the mildest setting that QEMU accepts. If QEMU stalls for a second in the middle of a
	// checkpoint, the trigger can still fire, and nothing would lift that throttle.
	sessionThrottle = throttle{initial: 1, increment: 1, limit: 1}
	// defaultThrottle is QEMU's default.
	defaultThrottle = throttle{initial: 20, increment: 10, limit: maxThrottle}
)

// with returns the arguments of migrate-set-parameters for the throttle and other parameters.
func (t throttle) with(others map[string]any) map[string]any {
	parameters := map[string]any{
		"cpu-throttle-initial":   t.initial,
		"cpu-throttle-increment": t.increment,
		"cpu-throttle-tailslow":  t.proportional,
		"max-cpu-throttle":       t.limit,
	}
	maps.Copy(parameters, others)
	return parameters
}
