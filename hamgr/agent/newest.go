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

// disksEvery is the time between two looks at the disks from which guests run. One that was defined anew or started is looked at at once.
const disksEvery = 10 * time.Second

// careForDisks sees to it that people know when a guest goes back in time, or will at its next start: see image.CheckNewest. It works beside the caller, as a QEMU may
// hang.
func (a *Agent) careForDisks(s core.State, here map[string]virt.Summary) {
	if time.Since(a.disksSeen) < disksEvery || !a.lookingAtDisks.CompareAndSwap(false, true) {
		return
	}
	a.disksSeen = time.Now()
	a.work.Go(func() {
		defer a.lookingAtDisks.Store(false)
		names := slices.Concat(slices.Collect(maps.Keys(here)), slices.Collect(maps.Keys(s.Protections)), slices.Collect(maps.Keys(s.Ended)))
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			d := here[name]
			p, e := s.Protections[name], s.Ended[name]
			mine := p.UUID == d.UUID && p.Primary == a.node.Name && p.Phase != core.Recovering
			left := e.OlderOn == a.node.Name || d.UUID != "" && (e.Primary == a.node.Name || d.Active) // perhaps with another UUID, as it was defined anew
			if !mine && (!left || p.UUID != "" || e.UUID == "") {
				continue
			}
			if err := a.lookAtDisks(a.ctx, s, name); err != nil && a.ctx.Err() == nil {
				a.node.Log.Warn("could not check whether the guest has its newest disks; retrying", "domain", name, "err", err)
			}
		}
		image.PruneRecords(a.node.Libvirt, names)
		a.node.ForgetNotes(a.agreed())
	})
}

// lookAtDisks tells the cluster what is new about one guest.
func (a *Agent) lookAtDisks(ctx context.Context, s core.State, name string) error {
	g, err := a.disksOf(ctx, s, name, false)
	if errors.Is(err, virt.ErrNoDomain) { // it has none any more
		err = nil
	}
	if err != nil || !s.KnowsDisks() {
		return err
	}
	p, e := s.Protections[name], s.Ended[name]
	known, generation, noted := p.OlderDisks, p.Generation, p.DisksSince >= p.Generation
	if p.UUID == "" {
		known, generation, noted = e.OlderDisks, e.Generation, e.DisksSince > e.Generation
		if e.OlderOn != "" && e.OlderOn != a.node.Name && g.Problem() == "" { // it runs there
			return nil
		}
	}
	c := core.Command{Kind: core.DisksNewest, Domain: name, Generation: generation, Node: &core.Node{Name: a.node.Name}, Cause: "its definition points to its newest disks"}
	now := ""
	if problem := g.Problem(); problem != "" {
		now = core.CleanText(problem + "; " + g.Advice())
		c.Kind, c.Cause = core.DisksOlder, now
	}
	c.LeavesNewer = g.Replaced || g.RunsOlder() && !noted
	if now == known && !c.LeavesNewer {
		return nil
	}
	err = a.node.Propose(ctx, c)
	if core.Refused(err) { // the guest is another host's by now, or was protected again
		return nil
	}
	if err != nil || !g.Replaced {
		return err
	}
	return image.AcknowledgeReplaced(ctx, a.node.Libvirt, name)
}

func (a *Agent) disksOf(ctx context.Context, s core.State, name string, keepOlder bool) (apiv1.GuestDisks, error) {
	last := image.LastRun{Host: s.Protections[name].Primary, UUID: s.Protections[name].UUID, Generation: s.Protections[name].Generation}
	if last.Host == "" {
		e := s.Ended[name]
		last = image.LastRun{Host: e.Primary, UUID: e.UUID, Generation: e.Generation, Released: e.ShutDown.IsZero() && !e.Lost && !e.Off}
	}
	return image.CheckNewest(ctx, a.node.Libvirt, name, last, a.node.Name, keepOlder)
}

// Disks says from which files a guest of this host ran last. With q, its definition names these from now on, or those that it names are its newest. Errors:
// virt.ErrNoDomain.
func (a *Agent) Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.GuestDisks{}, err
	}
	s := a.node.Cluster.State()
	g, err := a.disksOf(ctx, s, name, q != nil && q.KeepOlder)
	wantsNewest := q != nil && !q.KeepOlder
	if err != nil || !wantsNewest || g.Problem() == "" || g.Elsewhere != "" {
		return g, err
	}
	for _, d := range g.Disks {
		if d.Gone && d.Defined != "" {
			return g, apiv1.Failure(apiv1.CodeConflict, "restore that file, or use --keep-older",
				"cannot use the newest disk %s of %s: %s no longer exists", d.Target, name, d.Newest)
		}
	}
	if err := image.UseNewest(ctx, a.node.Libvirt, g); err != nil {
		return g, err
	}
	a.node.Log.Info("the guest's definition points to its newest disks again", "domain", name, "disks", g.Disks)
	g, err = a.disksOf(ctx, s, name, false)
	g.Changed = true
	return g, err
}
