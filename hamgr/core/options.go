package core

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/hamgr/hamgr/internal/pacing"
)

// Options are what an operator changes of a protection while it is in force. What is nil or zero stays as it is.
type Options struct {
	Epoch        time.Duration `json:"epoch_ns,omitempty"` // with MaxPause, which may be 0
	MaxPause     int           `json:"max_pause_percent,omitempty"`
	OnLoss       LossPolicy    `json:"on_loss,omitempty"`
	Probe        *Probe        `json:"probe,omitempty"`         // without a URL: none any more
	AntiAffinity *string       `json:"anti_affinity,omitempty"` // empty: none any more
	Alone        *time.Time    `json:"alone,omitempty"`         // the zero time: it is to have a replica

	After      *[]string     `json:"after,omitempty"` // empty: none any more
	AfterLimit time.Duration `json:"after_limit_ns,omitempty"`
	Prefer     *string       `json:"prefer,omitempty"` // empty: none any more
}

// With is the protection with other options.
func (p Protection) With(o Options) Protection {
	if o.Epoch != 0 {
		p.Epoch, p.MaxPause = o.Epoch, o.MaxPause
	}
	if o.After != nil {
		p.After = append([]string(nil), *o.After...)
	}
	p.AfterLimit = cmp.Or(o.AfterLimit, p.AfterLimit)
	p.OnLoss = cmp.Or(o.OnLoss, p.OnLoss)
	p.Probe = *cmp.Or(o.Probe, &p.Probe)
	p.AntiAffinity = *cmp.Or(o.AntiAffinity, &p.AntiAffinity)
	p.Alone = *cmp.Or(o.Alone, &p.Alone)
	p.Prefer = *cmp.Or(o.Prefer, &p.Prefer)
	return p
}

// LongWait is for how many times Epoch a guest's output waits at most, for the sake of MaxPause.
const LongWait = pacing.LongWait

// AloneAtMost bounds the time for which a guest is left without a replica by order: nobody remembers a longer one.
const AloneAtMost = 24 * time.Hour

// soloOrdered says that the guest is to run without a replica at the moment. A clock that was set back does not make it longer.
func (p Protection) soloOrdered(now time.Time) bool {
	left := p.Alone.Sub(now)
	return !p.Alone.IsZero() && left > 0 && left <= AloneAtMost
}

// changeOptions leaves the generation as it is, so the session goes on.
func changeOptions(s *State, p *Protection, c Command) (Event, bool, error) {
	if c.Options == nil {
		return Event{}, false, fmt.Errorf("%w: %s of %q lacks the options", ErrBadCommand, c.Kind, c.Domain)
	}
	restarted := p.OnLoss == OnLossRestart
	*p = p.With(*c.Options)
	err := cmp.Or(checkOptions(*p), checkStartOrder(*s, *p))
	if err == nil && restarted != (p.OnLoss == OnLossRestart) {
		err = changeOnLoss(s, p, c.Definition)
	}
	if c.Options.Alone != nil && p.Phase == Solo {
		p.Reason = c.Cause
	}
	return Event{Node: p.Primary, Target: p.Backup}, true, err
}

// changeOnLoss is refused while a host may be restoring the guest: whether that puts a gate before the output, and what happens if it
// fails, was decided by the former policy. The output of a guest without a replica may be open, without a gate that closes with the
// lease. So no other host may start the guest before it has been protected again.
func changeOnLoss(s *State, p *Protection, definition string) error {
	switch {
	case p.Phase == Recovering || p.Phase == Lost:
		return fmt.Errorf("%w: %q is %s; change its on-loss policy when it is running again", ErrWrongPhase, p.Domain, p.Phase)
	case p.OnLoss != OnLossRestart:
		s.Definitions = maps.Clone(s.Definitions)
		delete(s.Definitions, p.Domain)
		return nil
	case definition == "":
		return noDefinition(*p)
	}
	s.Definitions = with(s.Definitions, p.Domain, definition)
	p.OutputFenced = p.OutputFenced && p.Phase == Protected
	return nil
}

// Buffer and checkpoint mode both replicate memory, so a guest can switch between them during a session.
// Restart mode replicates only the disks.

// Copies returns the word for what the initial sync copies in this mode, for messages.
func (m Mode) Copies() string {
	if m == ModeRestart {
		return "disks"
	}
	return "memory"
}

// replicaID returns an ID that changes when the node loses its replicas. A replica in memory is lost when the daemon
// exits. In restart mode, the replica is in files, which outlive the daemon but may be incomplete after a reboot.
func (n Node) replicaID(m Mode) string {
	if m == ModeRestart && n.Boot != "" {
		return n.Boot
	}
	return n.RunID
}

func noDisks(domain string) error {
	return fmt.Errorf("%w: %q has no disk to boot from on another host", ErrBadCommand, domain)
}

// changeReplica switches to or from restart mode. That needs a new replica, which starts from the old replica's disks.
func (p *Protection) changeReplica(s State, c Command) error {
	switch {
	case c.Mode == ModeRestart && !p.Disks:
		return noDisks(p.Domain)
	case c.Kind != WantMode:
		return p.errOtherMode(c.Mode)
	case p.Phase == Recovering || p.Phase == Lost:
		return fmt.Errorf("%w: %q is %s; change its mode when it is running again", ErrWrongPhase, p.Domain, p.Phase)
	case p.Phase != Solo && p.Phase != Off:
		_, _ = goSolo(s, p, Command{Time: c.Time}) // records no refusal, and cannot fail
		p.Generation++
		p.Phase, p.Since, p.Reason = Solo, c.Time, "it gets a replica of another kind"
		p.clearForeign()
	}
	p.Mode, p.WantedMode = c.Mode, ""
	if p.Phase != Off {
		p.Spare = Spare{}
	}
	return nil
}

func (p *Protection) errOtherMode(m Mode) error {
	return fmt.Errorf("%w: %q is changing to mode %q, not to %q", ErrStaleGeneration, p.Domain, p.WantedMode, m)
}

func checkMode(m Mode) error {
	if m != Buffer && m != Checkpoint && m != ModeRestart {
		return fmt.Errorf("%w: unknown mode %q; use %q, %q or %q", ErrBadCommand, m, Buffer, Checkpoint, ModeRestart)
	}
	return nil
}

// changeMode applies WantMode and SetMode. While the guest is being replicated, a requested mode takes effect only when
// the primary confirms it. Otherwise it takes effect immediately.
func changeMode(s *State, p *Protection, c Command) (Event, bool, error) {
	err := checkMode(c.Mode)
	switch {
	case err != nil:
	case c.Mode != p.Mode && (c.Mode == ModeRestart || p.Mode == ModeRestart):
		err = p.changeReplica(*s, c)
	case c.Kind == WantMode && (p.Phase == Syncing || p.Phase == Protected) && c.Mode != p.Mode:
		p.WantedMode = c.Mode
	case c.Kind == SetMode && c.Mode != p.WantedMode:
		err = p.errOtherMode(c.Mode)
	default:
		p.Mode, p.WantedMode = c.Mode, ""
	}
	return Event{Node: p.Primary, Target: string(c.Mode)}, true, err
}
