package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// This file contains the procedures that disturb the own image of a guest's first disk.

// mergeStages end the names of the note that hamgr keeps during a merge, in their order.
var mergeStages = []string{"started", "pivoting", "switched"}

// needOwnImage makes sure that the guest runs from an own image. It gets a new one if it has none to return to.
func (c *cluster) needOwnImage(ctx context.Context, g *guest) (ownImage, error) {
	var err error
	switch own, has := g.copies.own["vda"]; {
	case !has:
		err = c.moveDisk(ctx, g, filePool)
	case own.host != g.host:
		err = c.moveTo(ctx, g, own.host)
	}
	if err != nil {
		return ownImage{}, err
	}
	err = inOrder(
		func() error { return c.settle(ctx) },
		func() error { return c.eventually(ctx, func() error { return c.checkOwnImages(ctx, g) }) },
	)
	return g.copies.own["vda"], err
}

// onOverlay wraps a procedure that calls leaveOwnImage. A guest with a block device only moves instead. That device needs a
// raw copy, so the host that it leaves is not preferred as the backup host.
func onOverlay(run action) action {
	return func(c *cluster, ctx context.Context, g *guest, variant string) error {
		if slices.Contains(g.disks, blockDevice) {
			return c.move(ctx, g, "backup")
		}
		return run(c, ctx, g, variant)
	}
}

// leaveOwnImage moves the guest away from its own image, and lets it write there. Its replica then lies on that image.
func (c *cluster) leaveOwnImage(ctx context.Context, g *guest) (own ownImage, err error) {
	err = inOrder(
		func() error { own, err = c.needOwnImage(ctx, g); return err },
		func() error { return c.move(ctx, g, "backup") },
		func() error { return c.settle(ctx) },
		func() error { return c.write(ctx, g) },
		func() error { return c.sh(ctx, own.host, "ls %s/%s.*/*/vda.own.qcow2", testbed.DiskDir, g.name) },
	)
	return own, err
}

// isFile reports whether a name on a host is a file, and no link.
func (c *cluster) isFile(host, path string) bool {
	info, err := os.Lstat(c.bed.PathOn(host, path))
	return err == nil && info.Mode().IsRegular()
}

// mergeStage returns the index in mergeStages of the merge of a first disk on a host, or -1.
func (c *cluster) mergeStage(host string) int {
	return slices.IndexFunc(mergeStages, func(stage string) bool {
		notes, _ := filepath.Glob(c.bed.PathOn(host, testbed.DiskDir+"/merges/[^.]*.vda."+stage)) // The pattern is valid.
		return len(notes) > 0
	})
}

// daemonOf returns the ID that a host's daemon has outside of that host.
func (c *cluster) daemonOf(host string) (pid int, err error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: c.bed.PathOn(host, "/run/hamgr/hamgr.sock")}); err != nil {
		return 0, fmt.Errorf("connect to the daemon of %s: %w", host, err)
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil || peer.Pid == 0 {
		return 0, errors.Join(fmt.Errorf("the process of the daemon of %s is not known", host), err)
	}
	return int(peer.Pid), nil
}

// cutDuringMove is cutDuring for a move of the guest to its backup host, which has arrived by the time of the cut.
func (c *cluster) cutDuringMove(ctx context.Context, g *guest, own ownImage, reached func() bool, cut func()) error {
	err := c.cutDuring(ctx, g, own, "move "+g.name+" "+g.backup, reached, cut)
	g.host = g.backup
	return err
}

// cutDuring starts a command of hamgr, and cuts the power of the image's host once reached returns true. It calls cut
// just after that, and boots the host when the cluster has noticed.
func (c *cluster) cutDuring(
	ctx context.Context, g *guest, own ownImage, command string, reached func() bool, cut func(),
) error {
	other := c.hostOf(g, "other")
	before, err := query[apiv1.Status](ctx, c, other, "status")
	err = errors.Join(err, c.predictNeighbours(ctx, g, own.host))
	daemon, unknown := c.daemonOf(own.host)
	if err := errors.Join(err, unknown); err != nil {
		return err
	}
	if err := c.sh(ctx, other, "setsid hamgr %s </dev/null >/dev/null 2>&1 &", command); err != nil {
		return err
	}
	if !wait.Within(ctx, c.patience, 200*time.Microsecond, reached) {
		return fmt.Errorf("timed out waiting for the moment to cut the power of %s", own.host)
	}

	// Stopping a whole host takes longer than most stages last.
	if err := unix.Kill(daemon, unix.SIGSTOP); err != nil {
		return err
	}
	c.log.Printf("the power fails in merge stage %d; the owner's name is a file: %t; the set-aside name is one: %t",
		c.mergeStage(own.host), c.isFile(own.host, own.path), c.isFile(own.host, own.path+asideSuffix))
	return c.whileOff(ctx, own.host, func() error {
		cut()
		return c.awaitInterruption(ctx, before, own.host)
	})
}

// cutSetAside cuts the power of the host that the guest has left, as soon as that has renamed its image.
func (c *cluster) cutSetAside(ctx context.Context, g *guest, _ string) error {
	own, err := c.needOwnImage(ctx, g)
	if err != nil {
		return err
	}
	return c.cutDuringMove(ctx, g, own, func() bool { return !c.isFile(own.host, own.path) }, func() {})
}

// cutMerge cuts the power of the host to which the guest has returned, as soon as its merge has reached a stage, or has
// ended. The guest writes meanwhile. It has no replica, so it boots when its host is back.
func (c *cluster) cutMerge(ctx context.Context, g *guest, stage string) error {
	own, err := c.leaveOwnImage(ctx, g)
	if err := errors.Join(err, g.expectBoot()); err != nil {
		return err
	}
	writing, stop := context.WithCancel(ctx)
	written := make(chan struct{})
	go func() {
		defer close(written)
		if wait.Until(writing, time.Millisecond, func() bool { return c.mergeStage(own.host) >= 0 }) == nil {
			c.recordUntilCut(writing, g)
		}
	}()

	wanted, begun := slices.Index(mergeStages, stage), false
	err = c.cutDuringMove(ctx, g, own, func() bool {
		now := c.mergeStage(own.host)
		begun = begun || now >= 0
		return wanted >= 0 && now >= wanted || begun && now < 0
	}, stop)
	stop()
	<-written
	if err != nil {
		return err
	}
	return c.revive(ctx, g)
}

// cutLent cuts the power of the image's host while the image has its name only so that QEMU can open it: for a standby, or
// in restart mode for the guest's arrival. The guest stays where it is, and must still be able to return later.
func (c *cluster) cutLent(ctx context.Context, g *guest, _ string) error {
	own, err := c.leaveOwnImage(ctx, g)
	if err != nil {
		return err
	}
	command := "solo " + g.name + " -- true"
	if g.mode == core.ModeRestart {
		command = "move " + g.name + " " + own.host
	}
	isAside := func() error { return c.eventually(ctx, func() error { return c.checkOwnImages(ctx, g) }) }
	return inOrder(
		isAside,
		func() error {
			return c.cutDuring(ctx, g, own, command, func() bool { return c.isFile(own.host, own.path) }, func() {})
		},
		func() error { return c.settle(ctx) },
		isAside,
		func() error { return c.write(ctx, g) },
		func() error { return c.moveTo(ctx, g, own.host) },
	)
}

// takeName is an owner who creates a file under the name that the guest's image has given up, as a restore would. The
// status must say so. The guest must come to that host with its own data, and the file must stay as it is. Once the owner has
// removed it, the overlay is merged.
func (c *cluster) takeName(ctx context.Context, g *guest, _ string) error {
	own, err := c.leaveOwnImage(ctx, g)
	if err != nil {
		return err
	}
	delete(g.copies.own, "vda")
	defer func() { g.copies.own["vda"] = own }()
	soon := func(script string) func() error {
		return func() error { return c.eventually(ctx, func() error { return c.sh(ctx, own.host, script, own.path) }) }
	}
	return inOrder(
		soon("set -C; echo restored >%s"),
		soon("hamgr status | grep -F %s"),
		func() error { return c.settle(ctx) },
		func() error { return c.write(ctx, g) },
		func() error { return c.moveTo(ctx, g, own.host) },
		func() error { return c.settle(ctx) },
		func() error { return c.checkData(ctx, g) },
		func() error {
			return c.sh(ctx, own.host, "virsh domblklist %s | grep '^ *vda .*/vda.own.qcow2'", g.name)
		},
		func() error { return c.sh(ctx, own.host, "echo restored | cmp - %s && rm %[1]s", own.path) },
		func() error { return c.sh(ctx, own.host, "hamgr disks %s --merge", g.name) },
	)
}

// recordUntilCut has the guest acknowledge records until ctx ends. The last one may then be lost.
func (c *cluster) recordUntilCut(ctx context.Context, g *guest) {
	const most, pause = 20, 30 * time.Millisecond // The disks have room for only so many records.
	for range most {
		if c.record(ctx, g) != nil || ctx.Err() != nil {
			g.mayLose = 1
			return
		}
		c.log.Printf("%s has acknowledged record %d", g.name, g.records)
		if wait.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// loseBase is an owner who deletes or overwrites the image below the guest's replica. The guest must get a new replica,
// and must still have its data when it comes back to that host.
func (c *cluster) loseBase(ctx context.Context, g *guest, how string) error {
	own, err := c.leaveOwnImage(ctx, g)
	if err != nil {
		return err
	}
	before, err := c.protection(ctx, g)
	if err != nil {
		return err
	}
	base, err := c.output(ctx, own.host, fmt.Sprintf("qemu-img info -U %s/%s.%s/%d/vda.own.qcow2 | sed -n 's/^backing file: //p'",
		testbed.DiskDir, g.name, before.UUID, before.Generation))
	if err != nil {
		return err
	}

	delete(g.copies.own, "vda")
	script := "dd if=/dev/urandom of=%s bs=1M count=4 conv=notrunc,fsync status=none"
	if how == "delete" {
		script = "rm %s && sync -f " + filepath.Dir(own.path)
		g.userImages[own.host] = slices.DeleteFunc(g.userImages[own.host], func(path string) bool { return path == own.path })
	}

	return inOrder(
		func() error { return c.sh(ctx, own.host, script, strings.TrimSpace(base)) },
		func() error {
			return c.eventually(ctx, func() error {
				p, err := c.protection(ctx, g)
				if err == nil && p.Generation == before.Generation {
					return fmt.Errorf("%s still counts on the replica over %s", g.name, own.path)
				}
				return err
			})
		},
		func() error { return c.settle(ctx) },
		func() error { return c.write(ctx, g) },
		func() error { return c.moveTo(ctx, g, own.host) },
		func() error { return c.settle(ctx) },
		func() error { return c.sh(ctx, own.host, "virsh domblklist %s | grep '^ *vda .*/vda.raw'", g.name) },
	)
}
