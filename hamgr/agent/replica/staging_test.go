package replica

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestResizeKeepsTheStaleReplica(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	c.connect("b", 2<<20, wire.Moment{Session: "a", Epoch: 1})
	c.wantStates(core.CopyOutdated, core.CopyInconsistent)
	if old, _, err := c.newestBootable(c.guest()); err != nil || old.Dir != s.diskDir() {
		t.Errorf("got %q and %v, want the copy in %s", old.Dir, err, s.diskDir())
	}
}

func TestFailedNewCopyKeepsTheStaleReplica(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	s = c.connect("b", 1<<20)
	must(t, errors.Join(os.Remove(s.disks.Path(0)), s.release(nil)))
	c.work.Wait()
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "h2" {
		t.Errorf("got phase %s and stale replica %+v, want solo and the one on h2", p.Phase, p.Spare)
	}
}

// TestResyncWaitsForThePreviousMerge checks that an unfinished merge never leads to a resync in place.
func TestResyncWaitsForThePreviousMerge(t *testing.T) {
	config := node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	host := New(node.New(config, &clustertest.Stub{}), nil)
	for name, c := range map[string]struct {
		merging int  // the number of calls that do not finish the merge
		wanted  bool // the cluster still wants the replica
		calls   int  // 0 for any number
		refused bool
	}{
		"the merge ends":       {merging: 3, wanted: true, calls: 4},
		"the merge never ends": {merging: math.MaxInt, wanted: true, refused: true},
		"the primary gives up": {merging: 3, calls: 1, refused: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &replica{host: host, node: host.node, ctx: t.Context(), hello: wire.Hello{Domain: "g1"}}
			if c.wanted {
				r.admitted = math.MaxUint64 // The known state is too old to say otherwise.
			}
			calls := 0
			err := r.stageResync(func(func()) error {
				if calls++; calls <= c.merging {
					return storage.ErrMerging
				}
				return nil
			})
			if (err != nil) != c.refused || c.calls != 0 && calls != c.calls {
				t.Errorf("%s: got %v after %d calls, want refused = %t after %d", name, err, calls, c.refused, c.calls)
			}
		})
	}
}

func TestResyncInPlaceWithdrawsTheStaleReplica(t *testing.T) {
	for name, keepOlder := range map[string]func(gone func()) error{
		"no space for the overlays": func(func()) error { return unix.ENOSPC },
		"no space later":            func(gone func()) error { gone(); return nil },
	} {
		c, _ := staleSite(t, "a")
		r := newReplica(c.Host, c.nextHello())
		t.Run(name, func(t *testing.T) { c.wantTold(func() { must(t, r.stageResync(keepOlder)) }, core.SpareGone) })
	}
}
