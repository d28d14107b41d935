package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file contains the procedures for hamgr snapshot.

var (
	// snapshotFaults cut the power of the guest's host or of its backup host, or restart the daemon of its host.
	snapshotFaults = []string{"power-off", "backup-off", "restart"}
	// snapshotVariants also leave the guest where it is, fail it over from its images, or shut it down.
	snapshotVariants = slices.Concat([]string{"running", "away", "off"}, snapshotFaults, []string{"power-off"})
)

// withSnapshots wraps a procedure that needs a guest with at least count snapshots. A large guest only moves instead,
// because the pools have no space for its memory.
func withSnapshots(count int, run action) action {
	return func(c *cluster, ctx context.Context, g *guest, variant string) error {
		if g.large {
			return c.move(ctx, g, "backup")
		}
		err := c.detachAll(ctx, g)
		if err == nil && len(g.snapshots.list) == 0 {
			err = c.prepareSnapshots(ctx, g)
		}
		for err == nil && len(g.snapshots.list) < count {
			err = c.createSnapshot(ctx, g, "running")
		}
		if err != nil {
			return err
		}
		return run(c, ctx, g, variant)
	}
}

// prepareSnapshots brings the guest to its images. If those cannot keep snapshots, it expects a refusal, and moves the
// disks to files. A BIOS guest then gets qcow2 images, so that both kinds of snapshots are common.
func (c *cluster) prepareSnapshots(ctx context.Context, g *guest) error {
	if _, err := c.needOwnImage(ctx, g); err != nil {
		return err
	}
	if err := c.check(ctx); err != nil { // It waits for all merges.
		return err
	}
	disks, err := c.definedDisks(ctx, g)
	if err != nil {
		return err
	}
	obstacles, external := findObstacles(disks, g.uefi)
	g.snapshots.host, g.snapshots.external = g.host, external
	if len(obstacles) == 0 {
		return nil
	}

	if err := c.expectRefusal(ctx, g, obstacles); err != nil {
		return err
	}
	g.snapshots.external = g.uefi
	for _, d := range disks {
		target := d.Target.Dev
		script := fmt.Sprintf("hamgr disks %s --move %s --disk %s", g.name, filePool, target)
		if !g.uefi {
			script += " --format qcow2"
		}
		if obstacles[target] != "" || !g.uefi && d.Driver.Type != "qcow2" {
			delete(g.copies.own, target)
			if err := c.remotely(ctx, g, "%s", script); err != nil {
				return err
			}
		}
	}
	return c.check(ctx)
}

// expectRefusal fails unless a new snapshot is refused before the guest has lost its replica.
func (c *cluster) expectRefusal(ctx context.Context, g *guest, obstacles snapshotObstacles) error {
	before, err := c.protection(ctx, g)
	if err != nil {
		return err
	}
	if err := obstacles.observe(c.remotely(ctx, g, "hamgr snapshot create %s refused --yes", g.name)); err != nil {
		return err
	}
	after, err := c.protection(ctx, g)
	if err == nil && after.Generation != before.Generation {
		return fmt.Errorf("a refused snapshot has interrupted the protection of %s", g.name)
	}
	return err
}

// createSnapshot takes a snapshot. After a fault, the guest must either revert to it, or lack it and get another one.
func (c *cluster) createSnapshot(ctx context.Context, g *guest, variant string) error {
	if err := c.arrange(ctx, g, variant); err != nil {
		return err
	}
	s := snapshot{name: g.snapshots.newName(), content: g.content}
	if variant != "off" && !g.snapshots.external {
		s.boot = g.boot
	}
	exists, err := c.changeSnapshot(ctx, g, variant, apiv1.SnapshotCreate, s)
	if err == nil && !exists {
		exists, err = c.isListed(ctx, g, s)
	}
	if exists {
		g.snapshots.add(s)
	}
	if err != nil || !slices.Contains(snapshotFaults, variant) {
		return err
	}

	if err := c.check(ctx); err != nil {
		return err
	}
	if exists {
		return c.revertTo(ctx, g, "running", s)
	}
	return c.createSnapshot(ctx, g, "running")
}

// deleteSnapshot deletes a snapshot, and repeats the command if a fault has prevented that.
func (c *cluster) deleteSnapshot(ctx context.Context, g *guest, variant string) error {
	if err := c.arrange(ctx, g, variant); err != nil {
		return err
	}
	candidates := g.snapshots.deletable()
	s := candidates[g.records%len(candidates)]
	g.snapshots.remove(s)
	succeeded, err := c.changeSnapshot(ctx, g, variant, apiv1.SnapshotDelete, s)
	if err != nil || succeeded {
		return err
	}
	if err := c.checkData(ctx, g); err != nil {
		return err
	}
	remains, err := c.isListed(ctx, g, s)
	if remains {
		_, err = c.changeSnapshot(ctx, g, "running", apiv1.SnapshotDelete, s)
	}
	return err
}

func (c *cluster) revertSnapshot(ctx context.Context, g *guest, variant string) error {
	return c.revertTo(ctx, g, variant, g.snapshots.list[g.records%len(g.snapshots.list)])
}

// revertTo reverts the guest to s, and repeats the command if a fault has left the guest at its present state. The model
// starts no new timeline, so the checks accept no copy that the revert has left behind.
func (c *cluster) revertTo(ctx context.Context, g *guest, variant string, s snapshot) error {
	if err := c.arrange(ctx, g, variant); err != nil {
		return err
	}
	if g.records == s.records { // The two states must differ.
		if err := c.write(ctx, g); err != nil {
			return err
		}
	}
	if err := g.expectBoot(); err != nil {
		return err
	}

	endWatch := func() error { return nil }
	if !slices.Contains(snapshotFaults, variant) {
		g.boot, endWatch = s.boot, c.watchAlarms(ctx, g, variant == "off")
	}
	succeeded, err := c.changeSnapshot(ctx, g, variant, apiv1.SnapshotRevert, s)
	if err := errors.Join(err, endWatch()); err != nil {
		return err
	}
	reverted, err := c.checkRevert(ctx, g, s, succeeded)
	if err != nil || reverted {
		return err
	}
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.revertTo(ctx, g, "running", s)
}

// checkRevert compares the guest with the model after a revert, and reports whether it is at the snapshot.
func (c *cluster) checkRevert(ctx context.Context, g *guest, s snapshot, succeeded bool) (reverted bool, err error) {
	variable, present := counterValue(g.records), counterValue(g.records)
	state, err := c.readDisks(ctx, g)
	if err == nil && g.uefi {
		err = c.ask(ctx, g, counterVariable, &variable)
	}
	if err != nil {
		return false, err
	}
	if variable != present { // Raw variables are no part of a snapshot.
		return false, fmt.Errorf("the UEFI variable of %s is %s, want %s", g.name, variable, present)
	}
	if reverted, err = g.observeRevert(state, s, succeeded); err != nil {
		return false, fmt.Errorf("%s: %w", g.name, err)
	}
	c.log.Printf("%s is at the snapshot %s: %t", g.name, s.name, reverted)
	return reverted, c.write(ctx, g) // This makes the variable match the disks again.
}

// watchAlarms accepts only the alarms about the guest's move and about its time without a current replica.
func (c *cluster) watchAlarms(ctx context.Context, g *guest, off bool) (end func() error) {
	host, accepted := c.anyHost(), []string{"hamgr.protection.solo"}
	if g.host != g.snapshots.host {
		accepted = append(accepted, "hamgr.protection.failover")
	}
	if off { // The step itself shuts it down.
		accepted = append(accepted, "hamgr.protection.ended", "hamgr.guest.single-copy")
	}
	return keepChecking(ctx, func() error {
		alarms, _ := c.alarms(ctx, host) // The checks after the step ask again.
		if alarms = slices.DeleteFunc(alarms, func(a apiv1.Alarm) bool { return slices.Contains(accepted, a.Type) }); len(alarms) > 0 {
			return fmt.Errorf("a revert has raised alarms: %+v", alarms)
		}
		return nil
	})
}

// arrange puts the guest on the host that a variant needs, and lets it write there. Faults need it at its images;
// cutMerge covers the way there.
func (c *cluster) arrange(ctx context.Context, g *guest, variant string) (err error) {
	switch home := g.snapshots.host; {
	case variant == "away" && g.host == home:
		err = c.powerOff(ctx, g, "primary")
	case slices.Contains(snapshotFaults, variant) && g.host != home:
		err = c.moveTo(ctx, g, home)
	default:
		return c.write(ctx, g)
	}
	if err != nil {
		return err
	}
	return inOrder(func() error { return c.check(ctx) }, func() error { return c.write(ctx, g) })
}

// changeSnapshot runs hamgr snapshot create, revert or delete, and returns when the guest is protected on its images. The
// command may fail only if the variant is a fault.
func (c *cluster) changeSnapshot(ctx context.Context, g *guest, variant, action string, s snapshot) (succeeded bool, err error) {
	command := fmt.Sprintf("hamgr snapshot %s %s %s --yes", action, g.name, s.name)
	run := func() error {
		err := c.remotely(ctx, g, "%s", command)
		g.host, succeeded = g.snapshots.host, err == nil
		return err
	}
	isProtected := func() error { _, err := c.checkPlacement(ctx); return err } // There is no time to catch up.
	stop := func() error { return c.stop(ctx, g) }

	switch resumes := action == apiv1.SnapshotRevert && s.boot != ""; {
	case slices.Contains(snapshotFaults, variant):
		succeeded, err = c.disturbSnapshot(ctx, g, variant, command)
	case variant != "off":
		err = inOrder(run, isProtected)
	case resumes:
		err = inOrder(stop, run, isProtected)
		g.boot = s.boot
	default:
		err = inOrder(stop, run, func() error { return c.startAgain(ctx, g) })
	}
	if err != nil {
		return false, err
	}
	return succeeded, c.followImages(ctx, g)
}

// startAgain starts a guest that must still be off.
func (c *cluster) startAgain(ctx context.Context, g *guest) error {
	if p, err := c.protection(ctx, g); err != nil || p.Phase != core.Off {
		return errors.Join(fmt.Errorf("%s is %s, want it to stay off", g.name, p.Phase), err)
	}
	return c.start(ctx, g)
}

// followImages waits until the guest is protected and runs from images of its own. External snapshots change their names.
func (c *cluster) followImages(ctx context.Context, g *guest) error {
	if g.snapshots.external {
		clear(g.copies.own)
	}
	if err := c.settle(ctx); err != nil {
		return err
	}
	return c.eventually(ctx, func() error {
		if err := c.checkOwnImages(ctx, g); err != nil || len(g.copies.own) == len(g.disks) {
			return err
		}
		return fmt.Errorf("%s has only the own images %v on %s", g.name, g.copies.own, g.host)
	})
}

// faultDelays are the times from the start of a change to a fault. A change takes between 0.1 s and a few seconds.
var faultDelays = []time.Duration{0, 25, 50, 100, 150, 200, 300, 400, 600, 800, 1200, 2000} // in ms

// disturbSnapshot runs a command, causes a fault soon after the guest's host has begun the change, and reports whether the
// command has succeeded. Only a power failure of that host may leave the guest stopped, or on another host.
func (c *cluster) disturbSnapshot(ctx context.Context, g *guest, fault, command string) (succeeded bool, err error) {
	victim, other := g.host, c.hostOf(g, "other")
	if fault == "backup-off" {
		victim = g.backup
	}
	if other == victim {
		other = g.host
	}
	before, err := query[apiv1.Status](ctx, c, other, "status")
	if fault != "restart" {
		err = errors.Join(err, c.predictNeighbours(ctx, g, victim))
	}
	if fault == "power-off" {
		err = errors.Join(err, g.expectBoot())
	}
	if err != nil {
		return false, err
	}

	var failure error
	running, ended := context.WithCancel(context.Background())
	go func() {
		defer ended()
		failure = c.sh(ctx, other, "%s", command)
	}()
	delay := time.Millisecond * faultDelays[rand.New(rand.NewPCG(c.seed, uint64(g.records))).IntN(len(faultDelays))]
	err = inOrder(
		func() error {
			api := c.api(other)
			return c.soon(ctx, "the change to begin", func() bool {
				events, _ := api.Events(ctx, before.Index, 0) // After an error, there are none.
				return running.Err() != nil || slices.ContainsFunc(events, func(e core.Event) bool { return e.Kind == core.SnapshotRequested })
			})
		},
		func() error { return wait.Sleep(ctx, delay) },
		func() error {
			if running.Err() != nil && failure != nil { // No fault has caused that.
				return failure
			}
			c.log.Printf("%s follows %v after the change has begun", fault, delay)
			if fault == "restart" {
				return c.restartDaemon(ctx, victim)
			}
			return c.whileOff(ctx, victim,
				func() error { return c.awaitDown(ctx, g, victim) },
				func() error { return c.awaitInterruption(ctx, before, victim) })
		},
	)
	<-running.Done()
	if exit, ok := errors.AsType[*exec.ExitError](failure); ok && !exit.Exited() {
		err = errors.Join(err, fmt.Errorf("the command did not exit: %w", failure))
	}
	if err != nil || fault != "power-off" {
		return failure == nil, err
	}

	g.host = "" // It has failed over if it had a replica again in time.
	err = inOrder(func() error { return c.revive(ctx, g) }, func() error { return c.settle(ctx) })
	if err == nil && g.host != victim {
		err = c.moveTo(ctx, g, victim)
	}
	return failure == nil, err
}

// awaitDown waits until the cluster has noticed that a host is down. If it has the guest's images, hamgr snapshot list must
// fail and say so.
func (c *cluster) awaitDown(ctx context.Context, g *guest, host string) error {
	return c.eventually(ctx, func() error {
		status, err := query[apiv1.Status](ctx, c, c.anyHost(), "status")
		switch {
		case err != nil:
			return err
		case slices.ContainsFunc(status.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == host && n.State == "alive" }):
			return fmt.Errorf("%s still counts as alive", host)
		case host != g.snapshots.host:
			return nil
		}
		return c.sh(ctx, c.anyHost(), "! text=$(hamgr snapshot list %s 2>&1) && echo \"$text\" | grep 'snapshots .* on %s'", g.name, host)
	})
}

// listSnapshots lists the snapshots again and again, while their host loses power or restarts its daemon. The command may
// fail, but must never print a wrong list.
func (c *cluster) listSnapshots(ctx context.Context, g *guest, fault string) error {
	home := g.snapshots.host
	other := c.hostsExcept(home)[0]
	endWatch := keepChecking(ctx, func() error {
		if listed, err := query[apiv1.GuestSnapshots](ctx, c, other, "snapshot list", g.name); err == nil {
			return g.snapshots.observe(listed)
		}
		return nil
	})
	var err error
	if fault == "restart" {
		err = c.restartDaemon(ctx, home)
	} else {
		err = c.withoutHost(ctx, home, func() error { return c.awaitDown(ctx, g, home) })
	}
	if err == nil {
		err = c.eventually(ctx, func() error { return c.checkSnapshots(ctx, g) })
	}
	return errors.Join(err, endWatch())
}

func (c *cluster) readSnapshots(ctx context.Context, g *guest) (listed apiv1.GuestSnapshots, err error) {
	err = c.eventually(ctx, func() (err error) {
		listed, err = query[apiv1.GuestSnapshots](ctx, c, c.anyHost(), "snapshot list", g.name)
		return err
	})
	return listed, err
}

func (c *cluster) isListed(ctx context.Context, g *guest, s snapshot) (bool, error) {
	listed, err := c.readSnapshots(ctx, g)
	return slices.ContainsFunc(listed.Snapshots, func(l apiv1.GuestSnapshot) bool { return l.Name == s.name }), err
}

// checkSnapshots skips a guest that has never had any, because the hamgr under test may lack the command.
func (c *cluster) checkSnapshots(ctx context.Context, g *guest) error {
	if g.snapshots.made == 0 {
		return nil
	}
	listed, err := query[apiv1.GuestSnapshots](ctx, c, c.hostOf(g, "other"), "snapshot list", g.name)
	if err != nil {
		return err
	}
	return g.snapshots.observe(listed)
}

// discardSnapshots deletes all snapshots of a guest, also those that the model lacks after a failed step.
func (c *cluster) discardSnapshots(ctx context.Context, g *guest) error {
	if g.snapshots.made == 0 {
		return nil
	}
	g.snapshots.list, g.snapshots.current = nil, ""
	listed, err := c.readSnapshots(ctx, g)
	if err != nil || len(listed.Snapshots) == 0 {
		return err
	}
	if err := c.detachAll(ctx, g); err != nil {
		return err
	}
	for _, s := range slices.Backward(listed.Snapshots) {
		if _, err := c.changeSnapshot(ctx, g, "running", apiv1.SnapshotDelete, snapshot{name: s.Name}); err != nil {
			return err
		}
	}
	return nil
}
