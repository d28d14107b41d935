package copymodel

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// check is run after each step.
func (w *world) check() {
	now := w.awaitReports()
	w.noticeFailures()
	for _, g := range w.guests {
		for _, c := range now[g] {
			w.log.Info("COPY " + c.String())
			w.checkCopy(g, c)
			w.checkPlaces(g, c)
		}
		w.checkOwnImages(g)
		w.checkOwnersNames(g)
		w.checkLoss(g, now)
	}

	for _, f := range w.failures {
		w.checkFailure(f)
	}
	for _, g := range w.guests {
		l := g.link
		if g.has(seeding, syncing) && !w.fits(l) { // It may have been evicted, and notices that only later.
			l.disturbed = true
		}
	}
	w.before = now
}

// compare describes the first sector of got that has none of the wanted values. It returns "" if there is none. An
// image may be longer than its disk, because an interrupted resync has grown it.
func compare(got content, wanted ...content) string {
	for target, first := range wanted[0] {
		if len(got[target]) < len(first) {
			return fmt.Sprintf("%s has %d of %d sectors", target, len(got[target]), len(first))
		}
		for i, value := range got[target][:len(first)] {
			if value != first[i] && !slices.ContainsFunc(wanted, func(c content) bool {
				return c[target][i] == value
			}) {
				return fmt.Sprintf("sector %d of %s is %d instead of %d", i, target, value, first[i])
			}
		}
	}
	return ""
}

// checkCopy checks that a copy is what the host claims.
func (w *world) checkCopy(g *guest, c listedCopy) {
	if (c.State == core.CopyFailed || c.State == core.CopyUnknown) && !w.harmed {
		failf("no data was lost, but the host has %v", c)
	}
	if c.Info.Altered && (!g.damaged || c.State != core.CopyUnclean) {
		failf("%v counts as changed by another program", c)
	}
	if !c.Bootable() || c.Info.Altered || c.Role == core.RolePrimary && c.Dir == g.dir {
		return
	}

	at := c.Info.Commit
	commits := g.commits[at.Session]
	if at.Epoch == 0 || at.Epoch > uint64(len(commits)) {
		failf("%v has a commit that was never sent", c)
	}
	if c.State != core.CopyUnclean && at.Epoch < g.acknowledged(at.Session) {
		failf("%v lacks an acknowledged commit", c)
	}
	if c.State == core.CopyUpToDate && c.Role == core.RoleReplica && at.Session != g.session {
		failf("%v is not from the guest's last session, %s", c, g.session)
	}

	version := fmt.Sprint(c, c.changed, len(c.Info.Files))
	if w.verified[version] {
		return
	}

	got, err := w.read(c)
	if err != nil {
		failf("%v is listed as bootable: %w", c, err)
	}
	if difference := g.compareWithClaim(got, c); difference != "" {
		failf("%v differs from the guest's disks: %s", c, difference)
	}
	w.verified[version] = true
}

// compareWithClaim compares got with what a bootable copy is supposed to contain.
func (g *guest) compareWithClaim(got content, c listedCopy) string {
	commits := g.commits[c.Info.Commit.Session]
	if c.State == core.CopyUnclean {
		return compare(got, statesSince(commits, c.Info.Until)...)
	}
	return compareExactly(got, commits[c.Info.Commit.Epoch-1:])
}

// compareExactly compares got with the first commit. If the next one was interrupted, got may also have its first
// writes.
func compareExactly(got content, commits []commit) string {
	previous := commits[0].result()
	difference := compare(got, previous)
	if difference == "" || len(commits) == 1 || commits[1].acknowledged {
		return difference
	}
	for _, next := range commits[1].states {
		if compare(got, previous, next) == "" {
			return ""
		}
		previous = next
	}
	return difference
}

// statesSince returns the last commit before a time, and everything that was written later.
func statesSince(commits []commit, flushed time.Time) (states []content) {
	for i, c := range commits {
		if i == 0 || c.sent.Before(flushed) {
			states = []content{c.result()}
		} else {
			states = append(states, c.states...)
		}
	}
	return states
}

// checkOwnImages checks the images that exist nowhere else: those of a guest that runs here, and the detached ones.
func (w *world) checkOwnImages(g *guest) {
	if w.runsHere(g) && !g.hasLeftImages() {
		failf("the images that %s runs from are missing or have changed", g.name)
	}
	if g.original != nil {
		if got, err := readImages(g.originalDir, g.original.targets()); err != nil || compare(got, g.original) != "" {
			failf("the user's images of %s are missing or have changed: %v", g.name, err)
		}
	}
	for path, want := range g.detached {
		if got, err := readImage(path); err != nil || !bytes.Equal(got, want) {
			failf("the detached image %s is missing or has changed: %v", path, err)
		}
	}
}

// hasLeftImages reports whether the images that the guest last ran from are intact.
func (g *guest) hasLeftImages() bool {
	got, err := readImages(g.dir, g.left.targets())
	return g.dir != "" && err == nil && compare(got, g.left) == ""
}

// awaitReports checks that the host has each copy that the cluster counts on, or reports its loss in time.
func (w *world) awaitReports() listing {
	for waited := time.Duration(0); ; waited += time.Second {
		now := w.list()
		i := slices.IndexFunc(w.guests, func(g *guest) bool { return w.isMisinformed(g, now) })
		if i < 0 {
			return now
		}
		if g := w.guests[i]; waited >= reportTime {
			p := w.managers.of(g)
			failf("the cluster counts on a copy of %s (%s, stale replica %+v), but the host has %v",
				g.name, p.Phase, p.Spare, now[g])
		}
		w.noticeFailures()
		if g := w.guests[i]; g.link == nil && w.managers.countsOnReplica(g) { // Its primary gives the replica up.
			w.managers.goSolo(g)
		}
		w.pass(time.Second)
	}
}

func (c listedCopy) hasNoMark() bool {
	return c.Role == core.RolePrimary && c.Info.Commit.Session == ""
}

func (w *world) isMisinformed(g *guest, now listing) bool {
	c, found := now.bootable(g)
	switch spare := w.managers.of(g).Spare; {
	case g.damaged && slices.ContainsFunc(now[g], func(c listedCopy) bool { return c.State == core.CopyUnknown }):
		return false // The host lists the problem, and must not assume that the copy is lost.
	case w.managers.countsOnReplica(g):
		return !found || c.Info.Commit.Session != g.session
	case spare.Ran && g.damaged && slices.ContainsFunc(now[g], listedCopy.hasNoMark):
		return false // Such images cannot be told from those that the guest has run from.
	case spare.Node == here:
		return !found && (!spare.Ran || !g.hasLeftImages())
	}
	return false
}

// finishFailover waits for a failover to the host under test. If that fails, the guest returns to its previous host.
func (w *world) finishFailover(g *guest) {
	order := g.order
	if g.order = nil; order == nil {
		return
	}

	pending := func() bool { return w.runsHere(g) && w.managers.of(g).Phase == core.Recovering }
	for waited := time.Duration(0); pending() && w.daemon.takesOver(w.managers.of(g)); waited += time.Second {
		if waited > time.Minute {
			failf("the failover of %s does not end", g.name)
		}
		w.pass(time.Second)
	}

	if w.runsHere(g) && w.managers.of(g).Phase == core.Solo {
		w.adopt(g, order)
		return
	}
	if unreadable := !order.Bootable(); !w.excuses(g) && !unreadable {
		failf("%s could not be booted from %v: %s", g.name, order, w.managers.of(g).Reason)
	}
	if pending() {
		w.managers.decide(g, core.Command{Kind: core.GiveBack, Stopped: true})
	}

	w.stopDomain(g, false)
	g.bitmaps = nil
	w.managers.decide(g, core.Command{Kind: core.Restored})
}

// adopt continues the model of a guest with the disks that it was booted from.
func (w *world) adopt(g *guest, from *listedCopy) {
	g.dir = w.bootedFrom(g)
	commits := g.commits[from.Info.Commit.Session]
	got, err := readImages(g.dir, commits[0].result().targets())
	must(err)
	if difference := g.compareWithClaim(got, *from); difference != "" {
		failf("%s was booted from disks that differ from %v: %s", g.name, from, difference)
	}
	g.disks, g.left, g.bitmaps = got, got, nil
}
