package api

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func newSeedWorld(t *testing.T, upgraded bool) *world {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	if upgraded {
		w.upgrade(t)
	}
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{
		Order: core.Order{Domain: "web1", UUID: "u", Disks: true}, Owner: core.Owner{Primary: "h1", Backup: "h2"},
	}})
	w.must(t, core.Command{Kind: core.Synced, Domain: "web1", Generation: 1})
	return w
}

func TestMoveSeedsFirst(t *testing.T) {
	w := newSeedWorld(t, true)
	move := func(q apiv1.FailoverRequest) (p core.Protection) {
		check.Must(t, post(t, w.client("h1"), "/v1/protections/web1/failover", q, &p))
		return p
	}
	if p := move(apiv1.FailoverRequest{To: "h3"}); p.Phase != core.Protected || p.Seed.Host != "h3" || p.Destination != "h3" {
		t.Errorf("got %+v, want a protected guest with a seed on its destination", p)
	}
	if p := move(apiv1.FailoverRequest{To: "h3", NoSeed: true}); p.Phase != core.Solo || p.Destination != "h3" {
		t.Errorf("got %+v, want a guest that no longer waits for its seed", p)
	}
}

func TestDrainWithoutSeeds(t *testing.T) {
	for _, upgraded := range []bool{true, false} {
		var n core.Node
		w := newSeedWorld(t, upgraded)
		check.Must(t, post(t, w.client("h1"), "/v1/nodes/h2/drain", apiv1.DrainRequest{NoSeed: true}, &n))
		if !n.Drained || n.NoSeed != upgraded {
			t.Errorf("upgraded %v: got %+v", upgraded, n)
		}
	}
}

func TestExposureCountsBetweenScrapes(t *testing.T) {
	var x exposure
	st := newSeedWorld(t, true).agreed
	apply := func(second int64, kind core.Kind) {
		c := core.Command{Kind: kind, Domain: "web1", Generation: st.Protections["web1"].Generation, Time: time.Unix(second, 0)}
		if kind == core.Assign {
			c.Backup = "h2"
		}
		check.Must(t, core.Apply(&st, st.Index+1, c))
	}
	want := func(second int64, total time.Duration) {
		t.Helper()
		if got := x.count(st, time.Unix(second, 0))["web1"].total; got != total*time.Second {
			t.Errorf("at %d s: got %v, want %d s", second, got, total)
		}
	}
	want(100, 0)
	apply(110, core.GoSolo)
	apply(111, core.Assign)
	apply(113, core.Synced)
	want(120, 3)
	apply(125, core.GoSolo)
	want(130, 8)
	want(140, 18)
	apply(135, core.ShutDown) // The clock of this host is behind.
	want(150, 18)
}
