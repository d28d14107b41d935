package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A guest can be set to start after other guests, its dependencies. Every such wait has a limit, so a guest that is
// able to run always starts eventually.

const (
	// DefaultAfterLimit is the default for how long a boot waits for its dependencies.
	DefaultAfterLimit = 5 * time.Minute
	// restoreLimit is how long a failover that keeps the guest's memory waits, counted from the host's failure. It is
	// short because the guest's clients are waiting.
	restoreLimit = 2 * time.Second
	// bootReported is how long a host may take after its boot to report its autostart guests.
	bootReported = 30 * time.Second
)

// StartOrder sorts guests so that each follows its dependencies, and otherwise keeps their order. The result omits
// dependencies that are not in guests. A circular dependency is an error.
func StartOrder(guests []string, after func(guest string) []string) (sorted []string, err error) {
	done := map[string]bool{}
	var visit func(path []string) error
	visit = func(path []string) error {
		guest := path[len(path)-1]
		if first := slices.Index(path, guest); first < len(path)-1 {
			return fmt.Errorf("the start order has a circular dependency: %s", strings.Join(path[first:], " after "))
		}
		if done[guest] {
			return nil
		}
		for _, other := range after(guest) {
			if err := visit(append(path, other)); err != nil {
				return err
			}
		}
		done[guest] = true
		if slices.Contains(guests, guest) {
			sorted = append(sorted, guest)
		}
		return nil
	}

	for _, guest := range guests {
		if err := visit([]string{guest}); err != nil {
			return nil, err
		}
	}
	return sorted, nil
}

// CheckStartOrder returns an error if p's dependencies would create a cycle.
func (s State) CheckStartOrder(p Protection) error {
	_, err := StartOrder([]string{p.Domain}, func(guest string) []string {
		if guest == p.Domain {
			return p.After
		}
		return s.Protections[guest].After
	})
	return err
}

func checkStartOrder(s State, p Protection) error {
	if err := s.CheckStartOrder(p); err != nil {
		return fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	return nil
}

// Unreported returns the running guests on a host that others depend on, and that it has not yet reported as Ready.
func (s State) Unreported(host string) (list []Protection) {
	seen := map[string]bool{}
	for _, p := range s.Protections {
		for _, name := range p.After {
			other := s.Protections[name]
			if !seen[name] && other.Primary == host && other.runs() && !s.isReady(other) {
				list, seen[name] = append(list, other), true
			}
		}
	}
	return list
}

func (p Protection) runs() bool { return p.Phase == Solo || p.Phase == Syncing || p.Phase == Protected }

// isReady reports whether the current daemon on the guest's host has reported it as Ready. Reports of earlier daemons
// do not count, so no guest is mistaken for ready after a power failure.
func (s State) isReady(p Protection) bool {
	return p.ReadyIn != "" && p.ReadyIn == s.Nodes[p.Primary].RunID
}

func noteReady(s *State, p *Protection, _ Command) (Event, bool, error) {
	if !p.runs() {
		return Event{}, false, fmt.Errorf("%w: %q is %s", ErrWrongPhase, p.Domain, p.Phase)
	}
	p.ReadyIn = s.Nodes[p.Primary].RunID
	return Event{}, false, nil
}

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
		return wait("waiting for %s; starting anyway in %v", name, left.Round(time.Second))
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
	return p.Mode != ModeRestart && (failsOver || p.Phase == Recovering && !p.ColdStart)
}
