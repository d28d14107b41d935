package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// LogEntry returns the command that the leader puts into the log for c, or the reason why it refuses c. It takes all
// steps that need only the state; lead.Manager.Admit takes the others. A zero c.Time becomes now.
func (s State) LogEntry(c Command, now time.Time) (Command, error) {
	c = s.WithRevocation(c.Sanitised())
	if c.Time.IsZero() {
		c.Time = now.UTC()
	}
	if err := cmp.Or(c.CheckSize(), s.CheckGrowth(c)); err != nil {
		return c, err
	}
	if err := s.Understood(c); err != nil {
		return c, err
	}
	c, err := s.Proposal(c)
	if err != nil {
		return c, err
	}
	return s.WithHistory(s.WithTrigger(c)), nil
}

// Proposal is the step of LogEntry that rewrites or refuses particular kinds of commands. These rules are not part of
// Apply, because nodes of all versions must accept and refuse the same log entries.
func (s State) Proposal(c Command) (Command, error) {
	c.Once, c.KeepsCopy = slices.Contains(repeatableReports, c.Kind), false
	switch {
	case c.Consent != nil && s.hasNodeBelow(consentLevel): // Apply would drop the limits.
		return c, fmt.Errorf("a node has been down since a release before %s; finish the upgrade of the other nodes, or remove it: %w",
			MinRelease, ErrOlderHost)
	case c.Kind == MoveCancelled:
		return s.cancellation(c)
	case c.Kind == FailOver:
		c.Provisional = s.failsOverProvisionally(s.Protections[c.Domain])
	case c.Kind == BootSpare:
		c.Complete = s.bootsCompleteReplica(c)
	case c.Kind == GoSolo:
		c.KeepsCopy = s.leavesUnfinishedCopy(c)
	case c.Kind == GiveBack:
		c.KeepsCopy = s.leavesCompleteCopy(c)
		return s.Protections[c.Domain].proposedReturn(c)
	case c.Kind == RemoveNode && c.Node != nil && !c.HostDown:
		return c, s.CheckUnpinned(c.Node.Name)
	}
	return c, nil
}

// cancellation withdraws a handover in the way in which its primary does. If the primary has already transferred the
// guest, the generation has changed, and the command is refused.
func (s State) cancellation(c Command) (Command, error) {
	p := s.Protections[c.Domain]
	if !p.Moving && !p.moveNeedsReboot() && !p.Transfer.Move {
		return c, nil
	}
	if faults := s.faultsOn(p, p.Primary); len(faults) > 0 && p.Moving {
		return c, fmt.Errorf("%w: %q must move, because %s", ErrWrongPhase, p.Domain, faults[0].Describe(p.Primary))
	}
	if !s.Nodes[p.Primary].Usable() {
		return c, fmt.Errorf("%w: %q moves because %s is drained; run hamgr undrain %s first",
			ErrWrongPhase, p.Domain, p.Primary, shell.Arg(p.Primary))
	}

	c.Kind, c.Cause, c.Home = MoveFailed, "cancelled "+c.Cause, p.Move.Home
	if p.Transfer.Move {
		c.Kind = CopyOffCancelled
		return c, s.Understood(c)
	}
	return c, nil
}

// CheckUnpinned returns an error if a host is the pinned backup host of a guest, which could never get a replica again
// if the host were removed.
func (s State) CheckUnpinned(host string) error {
	if _, known := s.Nodes[host]; !known {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		if s.Protections[name].Pinned == host {
			return fmt.Errorf("%w: %s is the pinned backup host of %q; %s", ErrNodeBusy, host, name, unpinAdvice(name))
		}
	}
	return nil
}

func unpinAdvice(guest string) string {
	return fmt.Sprintf("run hamgr unprotect %s, then protect it without --backup", shell.Arg(guest))
}
