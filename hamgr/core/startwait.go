package core

import (
	"cmp"
	"time"
)

const (
	// DefaultAfterLimit is the default for how long a boot waits for its dependencies.
	DefaultAfterLimit = 5 * time.Minute
	// restoreLimit is how long a failover that keeps the guest's memory waits, counted from the host's failure. It is
	// short because the guest's clients are waiting.
	restoreLimit = 2 * time.Second
	// bootReported is how long a host may take after its boot to report its autostart guests.
	bootReported = 30 * time.Second
)

// afterLimit returns how long p may wait, including the limits of its dependencies. Otherwise a whole chain would start
// at the same time if its first guest never came up. known caches the results.
func (s State) afterLimit(p Protection, known map[string]time.Duration) time.Duration {
	if limit, ok := known[p.Domain]; ok || len(p.After) == 0 {
		return limit
	}
	known[p.Domain] = 0 // stops the recursion if a restored state contains a cycle
	var longest time.Duration
	for _, name := range p.After {
		longest = max(longest, s.afterLimit(s.Protections[name], known))
	}
	known[p.Domain] = longest + cmp.Or(p.AfterLimit, DefaultAfterLimit)
	return known[p.Domain]
}

// afterDependencies returns next, a decision that starts the guest, unless the guest has to wait for a dependency.
func (d *decider) afterDependencies(p Protection, next decision) decision {
	if name, left := d.awaited(p, next); name != "" {
		next = wait("waiting for %s; starting anyway in %v", name, left.Round(time.Second))
		next.facts = &Wait{Code: WaitDependency, For: name, Why: "it is down and waits for " + name + " to start first"}
	}
	return next
}

// awaited returns the dependency that delays a decision to start the guest, and the longest remaining delay. The
// name is empty if the guest does not have to wait.
func (d *decider) awaited(p Protection, next decision) (name string, left time.Duration) {
	if len(p.After) == 0 || next.Kind == "" || d.view.forecast {
		return "", 0
	}
	limit, delays := d.state.afterLimit(p, map[string]time.Duration{}), d.notReady
	// The wait starts when the guest was lost, or when its host came back. Other hosts' clocks may be ahead.
	waited := min(d.view.Now.Sub(p.Since).Abs(), d.sinceStarted(p.Primary))
	if next.Kind == FailOver {
		waited = d.view.HostSilence(p.Primary)
		if waited == 0 { // the host is up, and only its daemon has failed
			return "", 0
		}
		if p.Mode != ModeRestart {
			limit, delays = restoreLimit, d.beingRestored
		}
	}
	for _, name := range p.After {
		if other, protected := d.state.Protections[name]; protected && waited < limit && delays(other) {
			return name, limit - waited
		}
	}
	return "", 0
}

func (d *decider) sinceStarted(host string) time.Duration {
	return d.view.Now.Sub(time.Unix(0, int64(d.host(host).Started))).Abs()
}

// notReady reports whether a boot must wait for the dependency p. It does not wait for one that its user has shut down.
func (d *decider) notReady(p Protection) bool {
	away := !d.view.alive(p.Primary) || d.host(p.Primary).dead || d.view.processGone(p.Primary)
	if p.Phase == Off {
		return p.Autostart && (p.Booted || away || d.sinceStarted(p.Primary) < bootReported)
	}
	return away || !d.state.isReady(p)
}

// beingRestored reports whether a dependency is about to continue with its memory.
func (d *decider) beingRestored(p Protection) bool {
	failsOver := p.Phase == Protected && d.host(p.Primary).dead
	return failsOver && p.Mode != ModeRestart || p.Recovery() == RecoveryResume
}
