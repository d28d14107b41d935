package agent

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// copiesEvery is the time between two looks at what libvirt has. Two of its answers have all domains.
const copiesEvery = time.Second

// stillTimeout bounds the wait for one guest's QEMU. libvirt goes on waiting for half a minute, with one of its
// workers, of which it has 20: so it is not shorter.
const stillTimeout = 5 * time.Second

// watchCopies sees to it that a protected guest has one copy that can be heard, whatever people and
// libvirt do: see protocol.CareOf. libvirt's events make it quicker. It does not need them: some may be
// missed, and none tells of a changed autostart.
func (a *Agent) watchCopies(ctx context.Context) {
	events := a.node.Libvirt.Events(ctx, virt.EventStarted, virt.EventReconnected, virt.EventDefined, virt.EventDiskJobDone)
	tick := time.NewTicker(copiesEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-events:
			a.disksSeen = time.Time{}
			if e.Kind == virt.EventStarted {
				a.careForStarted(ctx, e.Domain)
				continue
			}
		case <-tick.C:
		}
		if err := a.careForCopies(ctx, a.agreed()); err != nil && ctx.Err() == nil {
			a.node.Log.Warn("could not check for duplicates of protected guests; retrying", "err", err)
		}
	}
}

// agreed is the state that this host has acted on last.
func (a *Agent) agreed() core.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.told
}

// careForStarted looks at a guest that has just been started here, without a look at all the others.
func (a *Agent) careForStarted(ctx context.Context, name string) {
	s := a.agreed()
	p, protected := s.Protections[name]
	if !protected || p.Primary == a.node.Name && p.Phase != core.Off {
		return
	}
	if err := a.careFor(ctx, name, s, protocol.Local{UUID: p.UUID, Stray: true}); err != nil {
		a.node.Log.Warn("a protected guest was started here and may not be isolated; retrying", "domain", name, "err", err)
	}
}

// careForCopies looks once at all guests that are or were protected.
func (a *Agent) careForCopies(ctx context.Context, s core.State) error {
	if err := a.node.Changes.Follow(a.node.Name, s); err != nil && a.warnings.Allow("changes") { // the cluster remembers it, too
		a.node.Log.Warn("cannot revert local changes without the cluster", "err", err)
	}
	if len(s.Protections)+len(s.Ended) == 0 {
		return nil
	}
	here, err := a.node.Libvirt.List(ctx)
	if err != nil {
		return err
	}
	a.reconcileDefinitions(s, here)
	a.checkNewestDisks(s, here)
	cut, err := virt.IsolatedGuests()
	if err != nil {
		return err
	}
	return a.othersFirst(s, func(name string) error {
		d := here[name]
		l := protocol.Local{UUID: d.UUID, Stray: d.Active && !a.replicas.Has(name), CutOff: cut[d.UUID], Autostart: d.Autostart}
		return a.careFor(ctx, name, s, l)
	})
}

// othersFirst cares for the guests of other hosts, as a copy that runs here may speak. This host's own guests, and
// those that were protected, follow beside the caller: a QEMU that hangs must not keep it from the next look.
func (a *Agent) othersFirst(s core.State, care func(name string) error) error {
	var errs []error
	var rest []string
	for name, p := range s.Protections {
		if p.Primary == a.node.Name {
			rest = append(rest, name)
		} else {
			errs = append(errs, care(name))
		}
	}
	for name := range s.Ended {
		if _, protected := s.Protections[name]; !protected {
			rest = append(rest, name)
		}
	}
	if a.caring.CompareAndSwap(false, true) {
		a.work.Go(func() {
			defer a.caring.Store(false)
			for _, name := range rest {
				if err := care(name); err != nil && a.ctx.Err() == nil {
					a.node.Log.Warn("could not read the guest's state from libvirt; retrying", "domain", name, "err", err)
				}
			}
		})
	}
	return errors.Join(errs...)
}

// careFor observes one guest's copy on this host, and carries out what protocol.CareOf decides about it.
func (a *Agent) careFor(ctx context.Context, name string, s core.State, here protocol.Local) error {
	p := s.Protections[name]
	if skip, err := a.observe(ctx, name, p, &here); skip || err != nil {
		return err
	}
	c := protocol.CareOf(a.node.Name, name, s, here)
	if c.CutOff {
		if skip, err := a.isolate(ctx, name, p, &here); skip || err != nil {
			return err
		}
		c = protocol.CareOf(a.node.Name, name, s, here)
	}
	if c.Reconnect {
		if err := virt.Reconnect(here.UUID); err != nil {
			return err
		}
	}
	if c.SwitchAutostart {
		if err := a.node.Libvirt.SetAutostart(ctx, name, !here.Autostart); err != nil {
			return err
		}
	}
	if c.Tell == "" {
		return nil
	}
	return a.tellOfCopy(ctx, name, s, c.Tell)
}

// observe adds the facts that matter in the guest's phase to here. It reports whether to skip the guest in this round.
func (a *Agent) observe(ctx context.Context, name string, p core.Protection, here *protocol.Local) (skip bool, err error) {
	own := p.Primary == a.node.Name
	switch {
	case own && p.Phase == core.Solo:
		ask, cancel := context.WithTimeout(ctx, stillTimeout)
		defer cancel()
		here.Suspended, err = a.node.Libvirt.IsPaused(ask, name)
	case own && p.Phase == core.Lost && !p.Booted:
		here.Booted, err = a.endedWithHost(ctx, name, p.UUID)
	}
	// libvirt may have answered so slowly that p is outdated.
	if err != nil || a.agreed().Protections[name].Generation != p.Generation {
		return true, err
	}
	if here.Suspended && virt.PauseReason(name) == virt.PausedByDiskError {
		here.Suspended = false
		if err := a.node.Libvirt.Resume(ctx, name); err != nil { // There may be free space by now.
			return true, err
		}
	}
	if p.Former == a.node.Name && here.Stray {
		seen, err := a.sight(ctx, name)
		if err != nil && !errors.Is(err, virt.ErrNoDomain) {
			return true, err
		}
		here.Marked = seen.Marked
	}
	if own && p.Phase == core.Off {
		return a.inspectOffGuest(ctx, p, here)
	}
	return false, nil
}

// isolate disconnects a duplicate from the network, and records in here whether it still runs. It reports whether to skip
// the guest, because the running domain is not a duplicate after all.
func (a *Agent) isolate(ctx context.Context, name string, p core.Protection, here *protocol.Local) (skip bool, err error) {
	stray, runs, err := a.node.Libvirt.Stray(ctx, name)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return true, err
	}
	if here.Stray = runs; !runs {
		return false, nil
	}
	if stray.UUID != here.UUID || a.isOwn(name, p) {
		return true, nil
	}
	return false, stray.CutOff()
}

// endedWithHost says that this host has booted since it had a guest. While the host is up it has a note of each, which
// ends with it as the guests do. Somebody else may have started the guest since, and libvirt knows that.
func (a *Agent) endedWithHost(ctx context.Context, name, uuid string) (bool, error) {
	if a.node.Notes.List()[name].UUID == uuid {
		return false, nil
	}
	info, err := a.node.Libvirt.Inspect(ctx, name)
	if errors.Is(err, virt.ErrNoDomain) {
		return false, nil
	}
	return err == nil && info.UUID == uuid && info.NeverRan(), err
}

// isOwn says that a job of this host sees to the guest's copy here, or that the cluster has decided
// since who has the guest. A guest that was restored here has a job before it looks like any other. The former
// host has a job, too, for the copy that it keeps: that one has marks.
func (a *Agent) isOwn(name string, p core.Protection) bool {
	now := a.node.Cluster.State().Protections[name].Generation
	a.mu.Lock()
	defer a.mu.Unlock()
	job := a.guests[name]
	hasJob := job != nil && !job.Over() && p.Former != a.node.Name
	return now != p.Generation || a.settling[name] || hasJob
}

func (a *Agent) tellOfCopy(ctx context.Context, name string, s core.State, kind core.Kind) error {
	c := core.Command{Kind: kind, Domain: name, Generation: s.Protections[name].Generation}
	switch kind {
	case core.CopyFound:
		c.Cause = "the protected guest was started a second time; the duplicate is isolated from the network"
		a.node.Log.Warn("isolated a duplicate of a protected guest from the network", "domain", name)
	case core.CopyGone:
		c.Cause = "the duplicate has stopped"
	case core.Started:
		c.Cause = "it was started"
	case core.Unprotect:
		c.Cause = "the guest is off, and " + a.node.Name + " has no definition of it"
	case core.HostBooted:
		if c.Cause = a.node.Name + " was shut down or lost power"; s.Protections[name].Phase == core.Off {
			c.Cause = a.node.Name + " has booted"
		}
	case core.AutostartRestored, core.RunsAgain, core.EndedAgain:
		c.Generation = s.Ended[name].Generation
	}
	c.Node = &core.Node{Name: a.node.Name}
	if err := a.node.Propose(ctx, c); err != nil && !core.Refused(err) {
		return err
	}
	return nil
}
