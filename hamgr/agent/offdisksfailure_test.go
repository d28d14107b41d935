package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestStoppedGuestThatCannotBeCheckedIsRefused(t *testing.T) {
	for want, before := range map[string]func(*stoppedGuest, *virt.Info){
		"it is off on h1": func(_ *stoppedGuest, info *virt.Info) { info.UUID = "another" },
		"update the definition": func(g *stoppedGuest, _ *virt.Info) {
			dir := filepath.Join(g.a.node.DiskDir, "web1."+oldUUID)
			g.must(os.Symlink(dir, dir))
		},
		"no longer seems to have the data": func(g *stoppedGuest, _ *virt.Info) {
			_, err := g.a.local.CheckDisks(g.Context(), g.cluster.State(), "web1", false)
			g.must(errors.Join(err, os.Truncate(g.path, 0)))
		},
		"base.raw": func(g *stoppedGuest, _ *virt.Info) {
			base := filepath.Join(g.TempDir(), "base.raw")
			overlay := filepath.Join(g.a.node.DiskDir, "web1."+oldUUID, "1", "vda.qcow2")
			header := qcow2.Header{BackingFile: base, BackingFormat: "raw"}.Bytes()
			g.must(errors.Join(os.WriteFile(base, make([]byte, 4096), 0o600), os.MkdirAll(filepath.Dir(overlay), 0o700),
				os.WriteFile(overlay, header, 0o600), os.Truncate(overlay, 4096),
				storage.RecordBase(overlay, storage.BaseRecord{BaseVersion: wire.BaseVersion{Size: 1}})))
			g.define(strings.Replace(fileDisk(overlay), `"raw"`, `"qcow2"`, 1))
		},
	} {
		t.Run(want, func(t *testing.T) {
			g := newStoppedGuest(t)
			info := virt.Info{Name: "web1", UUID: oldUUID}
			before(g, &info)
			if err := g.a.checkOffDisks(t.Context(), info); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

// refusingCluster answers one kind of command with an error.
type refusingCluster struct {
	*clustertest.Cluster
	kind   core.Kind
	answer func() error
}

func (c refusingCluster) Propose(ctx context.Context, command core.Command) error {
	if command.Kind == c.kind {
		return c.answer()
	}
	return c.Cluster.Propose(ctx, command)
}

func TestStoppedGuestGrowsOnlyOnceTheManagersKnow(t *testing.T) {
	noLeader := errors.New("no leader")
	for name, c := range map[string]struct {
		kind   core.Kind
		answer error
		grows  bool
	}{
		"the copy has ended":         {core.CopyOffCancelled, core.ErrWrongPhase, true},
		"the copy cannot be ended":   {core.CopyOffCancelled, noLeader, false},
		"the replica stays complete": {core.SpareFound, core.ErrWrongPhase, false},
	} {
		t.Run(name, func(t *testing.T) {
			g, grown := newStoppedGuest(t), false
			g.cluster.Do("web1", core.Command{Kind: core.CopyOff, Backup: "h3"})
			g.a.node.Cluster = refusingCluster{g.cluster, c.kind, func() error { return c.answer }}
			g.a.offDisks.grow = func(context.Context, *virt.Host, string, string, uint64) error {
				grown = true
				return nil
			}
			synctest.Test(t, func(t *testing.T) {
				if err := g.a.growOff(t.Context(), apiv1.Growth{Domain: "web1"}); grown != c.grows || (err == nil) != c.grows {
					t.Errorf("got %v and a growth: %t, want %t", err, grown, c.grows)
				}
			})
		})
	}
}

func TestWorkOnAStoppedGuestWaitsForItsLastWrites(t *testing.T) {
	g := newStoppedGuest(t)
	g.a.told.Index = 0
	synctest.Test(t, func(t *testing.T) {
		err := g.a.whileOff(t.Context(), "web1", func(context.Context) error { return nil })
		if !strings.Contains(fmt.Sprint(err), "is still cleaning up") {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestWorkOnAGuestThatStaysOffIsNotInterrupted(t *testing.T) {
	g := newStoppedGuest(t)
	g.a.node.Cluster = refusingCluster{g.cluster, core.CopyOffCancelled, func() error {
		t.Error("a copy that does not exist was cancelled")
		return nil
	}}
	synctest.Test(t, func(t *testing.T) {
		for _, name := range []string{"web1", "unprotected"} {
			check.Must(t, g.a.whileOff(t.Context(), name, func(ctx context.Context) error {
				synctest.Wait()
				g.cluster.Edit("web1", func(*core.Protection) {})
				synctest.Wait()
				return context.Cause(ctx)
			}))
			synctest.Wait()
		}
	})
}

func TestGrowthEndsIfTheDisksOfAStoppedGuestAreUnreadable(t *testing.T) {
	g := newStoppedGuest(t)
	g.a.offDisks.list = func(context.Context, *virt.Host, virt.Info) ([]image.Disk, error) { return nil, os.ErrPermission }
	if err := g.grow(false, nil); !errors.Is(err, os.ErrPermission) {
		t.Errorf("got %v, want %v", err, os.ErrPermission)
	}
}

func TestRunningGuestDoesNotCountAsStopped(t *testing.T) {
	g := newStoppedGuest(t)
	g.define("")
	g.must(g.a.node.Libvirt.StartDomain(t.Context(), "web1", 0, nil))
	g.cluster.Do("web1", core.Command{Kind: core.Started})
	if err := g.grow(true, nil); err == nil || strings.Contains(err.Error(), "cannot change the disks") {
		t.Errorf("got %v, want an error about its missing disk", err)
	}
	if m, err := g.a.MoveDisks(t.Context(), "web1", apiv1.DiskMoveRequest{Merge: true, Plan: true}); err != nil || !m.Done {
		t.Errorf("got %+v and %v, want an empty plan", m, err)
	}
}

func TestMoveOfAStoppedGuestDeletesItsOldImage(t *testing.T) {
	g, dir := newStoppedGuest(t), t.TempDir()
	_, err := g.a.MoveDisks(t.Context(), "none", apiv1.DiskMoveRequest{Dir: dir, Plan: true})
	if !strings.Contains(fmt.Sprint(err), virt.ErrNoDomain.Error()) {
		t.Errorf("got %v, want %v", err, virt.ErrNoDomain)
	}

	old := filepath.Join(g.a.node.DiskDir, "web1."+oldUUID, "1", "vda.raw")
	g.must(errors.Join(os.MkdirAll(filepath.Dir(old), 0o700), storage.Record(filepath.Dir(old), "vda.raw"),
		os.WriteFile(old, make([]byte, 4096), 0o600)))
	g.define(fileDisk(old))
	g.a.offDisks.relocate = func(ctx context.Context, h *virt.Host, name string, d apiv1.MovedDisk, _ func(_, _ uint64), moved func()) error {
		g.define(fileDisk(d.To))
		defer moved()
		return errors.Join(os.WriteFile(d.To, nil, 0o600), h.StartDomain(ctx, name, 0, nil)) // as the stand-in
	}
	state := move{disks: []apiv1.MovedDisk{{Target: "vda", From: old, To: dir + "/web1.raw"}}}
	job, err := g.a.moves.Start(t.Context(), jobs.Spec{Guest: "web1"}, state, g.a.moveOff)
	g.must(err)
	check.Receive(t, job.Done(), "the end of the move")
	if m, err := g.a.moveResult(job); err != nil || !m.Done || errorOf(os.Stat(old)) == nil {
		t.Errorf("got %+v and %v, want a complete move that has deleted the old image", m, err)
	}
}

func TestMergeOfAStoppedGuestIsChecked(t *testing.T) {
	g := newStoppedGuest(t)
	g.clear()
	for merge, want := range map[bool]error{true: virt.ErrNoDomain, false: nil} {
		var state move
		state.target.request.Merge = merge
		job, err := g.a.moves.Start(t.Context(), jobs.Spec{Guest: "web1"}, state, g.a.moveOff)
		g.must(err)
		check.Receive(t, job.Done(), "the end of the move")
		if _, _, err := job.Result(); !errors.Is(err, want) {
			t.Errorf("merge %t: got %v, want %v", merge, err, want)
		}
	}
}

func TestAbandonedStandInsAreRemoved(t *testing.T) {
	b := newBench(t)
	log, name := captureLog(b.a), virt.StandInName(oldUUID)
	c, err := libvirt.NewConnect("test:///default")
	b.must(err)
	defer c.Close()
	d, err := c.DomainCreateXML(`<domain type="test"><name>`+name+`</name><memory>65536</memory><os><type>hvm</type></os></domain>`, 0)
	b.must(err)
	b.must(d.Free())
	twoRounds := func() (warnings int) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), abandonedMovesInterval*3/2)
			defer cancel()
			b.a.removeStandIns(ctx)
		})
		return strings.Count(log.String(), "could not look for the stand-ins")
	}
	if got := twoRounds(); got > 0 || !errors.Is(errorOf(b.a.node.Libvirt.Inspect(t.Context(), name)), virt.ErrNoDomain) {
		t.Errorf("got %d warnings, want none, and the stand-in to be gone", got)
	}

	b.a.node.Libvirt = failingLibvirt(t)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	b.a.removeStandIns(stopped)
	if got := twoRounds(); got != 2 {
		t.Errorf("got %d warnings, want one for each round, and none from a daemon that stops", got)
	}
}

func TestNewAgentCanWorkOnStoppedGuests(t *testing.T) {
	a := newAgent(t)
	if o := a.offDisks; a.off.send == nil || a.tryGuest == nil || o.list == nil || o.grow == nil || o.merge == nil || o.relocate == nil {
		t.Errorf("got %+v, want every function to be set", o)
	}
}

// A block device keeps its size and its time when it is discarded. After hamgr unprotect, the backup host deletes its
// replica if the guest's host reports whole disks.
func TestImageErasedWithoutATraceIsNotWhole(t *testing.T) {
	g, written := newStoppedGuest(t), time.Unix(1_500_000_000, 0)
	for _, data := range []string{"data", "\x00\x00\x00\x00"} {
		g.must(errors.Join(os.WriteFile(g.path, []byte(data), 0o600), os.Chtimes(g.path, written, written)))
		disks, err := g.a.Disks(t.Context(), "web1", nil)
		g.must(err)
		if problem := disks.Disks[0].Error; (problem == "") != (data == "data") {
			t.Errorf("with the data %q: got the error %q", data, problem)
		}
	}
}

func TestWorkOnAStoppedGuestWaitsForTheEndOfItsCopy(t *testing.T) {
	g := newStoppedGuest(t)
	g.a.off.progress.Store("web1", &apiv1.SeedProgress{})
	synctest.Test(t, func(t *testing.T) {
		work := func(context.Context) error { return nil }
		wantFailure(t, g.a.whileOff(t.Context(), "web1", work), "they are still being copied")
		time.AfterFunc(time.Second, func() { g.a.off.progress.Delete("web1") })
		check.Must(t, g.a.whileOff(t.Context(), "web1", work))
	})
}
