package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// stoppedGuest is h1 with web1, which is off, and has a complete replica on h2.
type stoppedGuest struct {
	*bench
	cluster *clustertest.Cluster
	path    string
}

func newStoppedGuest(t *testing.T) *stoppedGuest {
	g := &stoppedGuest{newBench(t), clustertest.New(t, "h1", "h2", "h3"), filepath.Join(t.TempDir(), "web1.raw")}
	g.a.node.Cluster, g.a.node.DiskDir, g.a.told.Index = g.cluster, g.a.node.Libvirt.Images.Own, 1<<62
	close(g.a.ready)
	g.must(os.WriteFile(g.path, []byte("data"), 0o600))
	g.define(fileDisk(g.path))
	g.cluster.Protect(core.Order{Domain: "web1", UUID: oldUUID, Disks: true}, "h1", "h2")
	g.cluster.Do("web1", core.Command{Kind: core.ShutDown},
		core.Command{Kind: core.SpareFound, Spare: &core.Spare{Node: "h2", Complete: true}})
	g.a.offDisks.list = func(context.Context, *virt.Host, virt.Info) ([]image.Disk, error) {
		return []image.Disk{{Target: "vda", Size: 512, File: true}}, nil
	}
	return g
}

// grow calls during in the place of the resize.
func (g *stoppedGuest) grow(dryRun bool, during func(ctx context.Context, bytes uint64) error) error {
	g.a.offDisks.grow = func(ctx context.Context, _ *virt.Host, _, _ string, bytes uint64) error { return during(ctx, bytes) }
	_, err := g.a.Grow(g.Context(), "web1", "alice", apiv1.GrowRequest{Disk: "vda", Bytes: 1024, Relative: true, DryRun: dryRun})
	return err
}

func TestReplicaIsOutdatedBeforeAStoppedGuestGrows(t *testing.T) {
	for _, copying := range []bool{false, true} {
		t.Run(fmt.Sprint("copying ", copying), func(t *testing.T) {
			g, grown := newStoppedGuest(t), uint64(0)
			if copying {
				g.cluster.Do("web1", core.Command{Kind: core.CopyOff, Backup: "h3"})
			}
			resize := func(_ context.Context, bytes uint64) error {
				p := g.cluster.Guest("web1")
				if grown = bytes; p.Spare.Complete || p.Spare.Node != "h2" || p.Transfer.Active() || !g.a.isMoving("web1") || g.a.isMoving("other") {
					t.Errorf("got %+v and %+v, want a stale replica, and no copy that can begin or end", p.Spare, p.Transfer)
				}
				return nil
			}
			if g.must(g.grow(true, resize)); grown > 0 || !g.cluster.Guest("web1").Spare.Complete {
				t.Error("a dry run has changed something")
			}
			if g.must(g.grow(false, resize)); grown != 1536 || g.a.isMoving("web1") {
				t.Errorf("got %d bytes, want 1536, and the disks to be free for a copy", grown)
			}
		})
	}
}

func TestStartEndsTheWorkOnAStoppedGuest(t *testing.T) {
	g := newStoppedGuest(t)
	err := g.grow(false, func(ctx context.Context, _ uint64) error {
		g.cluster.Do("web1", core.Command{Kind: core.Start})
		check.Receive(t, ctx.Done(), "the end of the work")
		return ctx.Err()
	})
	if !errors.Is(err, image.ErrStarted) {
		t.Errorf("got %v, want %v", err, image.ErrStarted)
	}
}

func TestDisksOfAStoppedGuestAreLeftAlone(t *testing.T) {
	do := func(c core.Command) func(*stoppedGuest) { return func(g *stoppedGuest) { g.cluster.Do("web1", c) } }
	for want, before := range map[string]func(*stoppedGuest){
		"it is recovering on h1":  do(core.Command{Kind: core.Start}),
		"it is being moved to h3": do(core.Command{Kind: core.MoveOff, Backup: "h3"}),
		"it is off on h3": func(g *stoppedGuest) {
			g.cluster.Do("web1", core.Command{Kind: core.MoveOff, Backup: "h3"}, core.Command{Kind: core.MovedOff})
		},
		"a duplicate is running": func(g *stoppedGuest) {
			g.cluster.Edit("web1", func(p *core.Protection) { p.Copies = []string{"h3"} })
		},
		"saved memory": func(g *stoppedGuest) {
			g.must(g.a.node.Libvirt.WithDomain(g.Context(), "web1", "save", func(d *libvirt.Domain) error {
				return errors.Join(d.Create(), d.ManagedSave(0))
			}))
			g.Cleanup(func() { g.must(g.a.node.Libvirt.StartDomain(context.Background(), "web1", 0, nil)) })
		},
		"a different disk": func(g *stoppedGuest) {
			g.must(g.grow(true, nil))
			g.define(fileDisk(g.path + ".missing"))
		},
	} {
		t.Run(want, func(t *testing.T) {
			g := newStoppedGuest(t)
			before(g)
			_, moveErr := g.a.MoveDisks(t.Context(), "web1", apiv1.DiskMoveRequest{Merge: true})
			for _, err := range []error{g.grow(false, nil), moveErr} {
				if !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		})
	}
}

func TestDisksOfAStoppedGuestMoveInTurn(t *testing.T) {
	for _, merge := range []bool{false, true} {
		t.Run(fmt.Sprint("merge ", merge), func(t *testing.T) {
			g, got := newStoppedGuest(t), ""
			step := func(kind, target string, progress func(done, total uint64)) error {
				got += kind + " " + target + ", "
				progress(1, 2)
				if err := g.grow(true, nil); !strings.Contains(fmt.Sprint(err), "are being moved") {
					t.Errorf("got %v for a growth during a move", err)
				}
				return map[string]error{"vdb": errors.New("no space")}[target]
			}
			g.a.offDisks.merge = func(_ context.Context, _ *virt.Host, _, target string, progress func(done, total uint64)) error {
				return step("true", target, progress)
			}
			g.a.offDisks.relocate = func(_ context.Context, _ *virt.Host, _ string, d apiv1.MovedDisk, progress func(done, total uint64), _ func()) error {
				return step("false", d.Target, progress)
			}
			state := move{disks: []apiv1.MovedDisk{{Target: "vda"}, {Target: "vdb", To: "/b"}, {Target: "vdc"}}}
			state.target.request.Merge = merge
			job, err := g.a.moves.Start(t.Context(), jobs.Spec{Guest: "web1"}, state, g.a.moveOff)
			g.must(err)
			check.Receive(t, job.Done(), "the end of the move")
			state, _, err = job.Result()
			want := fmt.Sprintf("%t vda, %[1]t vdb, move disk vdb of web1 to /b: no space", merge)
			if got += fmt.Sprint(err); got != want || state.disks[0].Copied != 1 {
				t.Errorf("got %q and %+v, want %q and the progress", got, state.disks, want)
			}
		})
	}
}

func TestWorkOnAStoppedGuestEndsWhenItLeaves(t *testing.T) {
	g := newStoppedGuest(t)
	g.cluster.Do("web1", core.Command{Kind: core.MoveOff, Backup: "h3"})
	err := g.a.whileOff(t.Context(), "web1", func(context.Context) error { return nil })
	if p := g.cluster.Guest("web1"); err == nil || !p.Transfer.Active() {
		t.Fatalf("got %v and %+v, want a refusal, and the move to continue", err, p.Transfer)
	}

	g.cluster.Do("web1", core.Command{Kind: core.MovedOff})
	if err := g.a.whileOff(t.Context(), "web1", func(context.Context) error { return nil }); err == nil {
		t.Error("the disks that the guest has left were changed")
	}
}
