package agent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file detects guests that use outdated disks. After a failover, a guest's newest data is in the former replica in
// disk_dir. A definition that still refers to the original images would silently undo all later writes.

// diskCheckInterval is the time between two checks of the guests' disks. A guest is checked immediately when it is
// defined or started, and after a block job.
const diskCheckInterval = 10 * time.Second

// checkNewestDisks reports the guests that run from outdated disks, or will after their next start. image.CheckNewest
// detects that. here lists this host's domains by name. The work runs in the background, because a QEMU process may
// hang.
func (a *Agent) checkNewestDisks(s core.State, here map[string]virt.Summary) {
	if time.Since(a.disksSeen) < diskCheckInterval || !a.lookingAtDisks.CompareAndSwap(false, true) {
		return
	}
	a.disksSeen = time.Now()
	a.work.Go(func() {
		defer a.lookingAtDisks.Store(false)
		names := slices.Concat(
			slices.Collect(maps.Keys(here)),
			slices.Collect(maps.Keys(s.Protections)),
			slices.Collect(maps.Keys(s.Ended)),
		)
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if !a.needsDiskCheck(here[name], s.Protections[name], s.Ended[name]) {
				continue
			}
			if err := a.reportDisks(a.ctx, s, name); err != nil && a.ctx.Err() == nil {
				a.node.Log.Warn("could not check whether the guest has its newest disks; retrying", "domain", name,
					"err", err)
			}
		}
		image.PruneRecords(a.node.Libvirt, names)
		a.node.ForgetNotes(a.agreed())
	})
}

// needsDiskCheck reports whether this host is the guest's primary, or still has the guest after its protection has
// ended.
func (a *Agent) needsDiskCheck(d virt.Summary, p core.Protection, e core.Ended) bool {
	isPrimary := p.UUID == d.UUID && p.Primary == a.node.Name && p.Phase != core.Recovering
	ended := p.UUID == "" && e.UUID != ""
	// The UUIDs are not compared, because the guest may have been defined again.
	stillHere := e.OlderOn == a.node.Name || d.UUID != "" && (e.Primary == a.node.Name || d.Active)
	return isPrimary || ended && stillHere
}

// reportDisks checks one guest's disks, and proposes a command if the result differs from the cluster state.
func (a *Agent) reportDisks(ctx context.Context, s core.State, name string) error {
	g, err := a.disksOf(ctx, s, name, false)
	if errors.Is(err, virt.ErrNoDomain) { // A deleted guest has no outdated disks.
		err = nil
	}
	if errors.Is(err, image.ErrNotRecorded) && g.Problem() != "" { // A full disk_dir must not hide a rollback.
		err = nil
	}
	if err != nil || !s.KnowsDisks() {
		return err
	}
	p, e := s.Protections[name], s.Ended[name]
	// recorded is true if the cluster already keeps the newer disks from being deleted.
	knownWarning, generation, recorded := p.OlderDisks, p.Generation, p.DisksSince >= p.Generation
	if p.UUID == "" {
		knownWarning, generation, recorded = e.OlderDisks, e.Generation, e.DisksSince > e.Generation
		if e.OlderOn != "" && e.OlderOn != a.node.Name && g.Problem() == "" { // The report is about another host.
			return nil
		}
	}
	c := core.Command{
		Kind: core.DisksNewest, Domain: name, Generation: generation, Node: &core.Node{Name: a.node.Name},
		Cause: "its definition points to its newest disks",
	}
	warning := ""
	if problem := g.Problem(); problem != "" {
		warning = core.CleanText(problem + "; " + g.Advice())
		c.Kind, c.Cause = core.DisksOlder, warning
	}
	c.LeavesNewer = g.Replaced || g.RunsOlder() && !recorded
	if warning == knownWarning && !c.LeavesNewer {
		return nil
	}
	err = a.node.Propose(ctx, c)
	if core.Refused(err) { // The guest has since moved to another host, or was protected again.
		return nil
	}
	if err != nil || !g.Replaced {
		return err
	}
	return image.AcknowledgeReplaced(ctx, a.node.Libvirt, name)
}

// disksOf compares a guest's disks with those of its last run that the cluster knows of. With keepOlder, it accepts the
// current disks as the newest.
func (a *Agent) disksOf(ctx context.Context, s core.State, name string, keepOlder bool) (apiv1.GuestDisks, error) {
	p := s.Protections[name]
	last := image.LastRun{Host: p.Primary, UUID: p.UUID, Generation: p.Generation}
	if last.Host == "" {
		e := s.Ended[name]
		last = image.LastRun{
			Host: e.Primary, UUID: e.UUID, Generation: e.Generation, Released: e.ShutDown.IsZero() && !e.Lost && !e.Off,
		}
	}
	return image.CheckNewest(ctx, a.node.Libvirt, name, last, a.node.Name, keepOlder)
}

// Disks returns the files that a guest on this host last ran from. With q, it points the definition at those files, or
// with q.KeepOlder accepts the files in the definition as the newest.
func (a *Agent) Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.GuestDisks{}, err
	}
	s := a.node.Cluster.State()
	g, err := a.disksOf(ctx, s, name, q != nil && q.KeepOlder)
	if err == nil && g.Replaced && q != nil && q.KeepOlder {
		_ = a.reportDisks(ctx, s, name) // After an error, the next regular check reports the change.
	}
	wantsNewest := q != nil && !q.KeepOlder
	if err != nil || !wantsNewest || g.Problem() == "" || g.Elsewhere != "" {
		return g, err
	}
	if err := checkNewestUsable(g); err != nil {
		return g, err
	}
	if err := image.UseNewest(ctx, a.node.Libvirt, g); err != nil {
		return g, err
	}
	a.node.Log.Info("the guest's definition points to its newest disks again", "domain", name, "disks", g.Disks)
	g, err = a.disksOf(ctx, s, name, false)
	g.Changed = true
	return g, err
}

// checkNewestUsable returns an error if correcting a definition would point it at an image that is missing or unreachable.
// A running guest proves that its images work.
func checkNewestUsable(g apiv1.GuestDisks) error {
	for _, d := range g.Disks {
		inUse := g.Running && d.Runs == ""
		switch {
		case d.Defined == "":
		case d.Gone:
			return apiv1.Failure(apiv1.CodeConflict, "restore that file, or use --keep-older",
				"cannot use the newest disk %s of %s: %s no longer exists", d.Target, g.Domain, d.Newest)
		case d.Error != "" && !inUse:
			return apiv1.Failure(apiv1.CodeConflict, "make its storage available, or use --keep-older",
				"cannot use the newest disk %s of %s: %s", d.Target, g.Domain, d.Error)
		}
	}
	return nil
}
