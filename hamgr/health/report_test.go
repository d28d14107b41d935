package health

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// testCluster applies the reports of h1 to a real state.
type testCluster struct {
	Table
	*clustertest.Cluster
	proposals int
	before    func(context.Context, core.Command) error
}

func (c *testCluster) Propose(ctx context.Context, cmd core.Command) error {
	c.proposals++
	if before := c.before; before != nil {
		c.before = nil
		if err := before(ctx, cmd); err != nil {
			return err
		}
	}
	return c.Cluster.Propose(ctx, cmd)
}

// want runs the reporter for d, and checks the number of its proposals and the cluster's records.
func (c *testCluster) want(t *testing.T, d time.Duration, proposals int, records string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	c.proposals = 0
	c.Report(ctx, "h1", c, slog.New(slog.DiscardHandler))

	var got []string
	for _, r := range c.State().Parts["h1"] {
		got = append(got, fmt.Sprint(r.Name, " ", r.Health))
	}
	if c.proposals != proposals || strings.Join(got, ", ") != records {
		t.Fatalf("got %d proposals and the records %q, want %d and %q", c.proposals, got, proposals, records)
	}
}

func TestEachChangeIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{Cluster: clustertest.New(t, "h1")}
		c.Set(cable)
		c.Set(withHealth(disk, core.HealthFailed))
		c.want(t, time.Minute, 2, "br0 healthy, /srv failed")

		c.Set(withHealth(disk, core.HealthUnknown))
		c.want(t, time.Minute, 1, "br0 healthy, /srv failed")

		c.Remove(disk.Kind, disk.Name)
		c.want(t, time.Minute, 1, "br0 healthy")
	})
}

func TestReportsSurviveTrouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{Cluster: clustertest.New(t)} // A node reports nothing until it has registered.
		c.Set(cable)
		c.Set(disk)
		c.want(t, time.Minute, 0, "")

		// The leader hangs, so the second part is not tried.
		c.Register("h1", "127.0.0.1")
		c.before = func(ctx context.Context, _ core.Command) error { <-ctx.Done(); return ctx.Err() }
		c.want(t, proposeTimeout+time.Millisecond, 1, "")

		// A refusal does not hold up the second part.
		c.before = func(context.Context, core.Command) error { return core.ErrBadCommand }
		c.want(t, time.Millisecond, 2, "/srv healthy")

		// The part changes during its report.
		c.before = func(context.Context, core.Command) error { c.Set(withHealth(cable, core.HealthFailed)); return nil }
		c.want(t, time.Millisecond, 2, "br0 failed, /srv healthy")

		// The report that timed out is applied after all.
		check.Must(t, c.Propose(t.Context(), cable.Report("h1")))
		c.want(t, time.Minute, 1, "br0 failed, /srv healthy")
	})
}

func TestRecordThatDiffersNeedsAnotherReport(t *testing.T) {
	for name, change := range map[string]func(*entry){
		"kind":     func(e *entry) { e.Kind = core.StatePart },
		"name":     func(e *entry) { e.Name = "/pool" },
		"health":   func(e *entry) { e.Health = core.HealthUnknown },
		"guests":   func(e *entry) { e.Guests = []string{"g1"} },
		"replicas": func(e *entry) { e.Replicas = []string{"g1"} },
	} {
		e := entry{Part: disk}
		change(&e)
		if e.agreesWith(core.PartRecord{Part: disk}) {
			t.Errorf("%s: got agreement, want a difference", name)
		}
	}
	if (entry{Part: disk}).agreesWith(core.PartRecord{Part: withHealth(disk, core.HealthFailed)}) {
		t.Error("got agreement between a healthy part and a recorded fault, want a difference")
	}
}

func TestUnregisteredNodeReportsNothing(t *testing.T) {
	c := &testCluster{Cluster: clustertest.New(t, "h1")}
	c.Set(disk)
	if err := c.reportChanges(t.Context(), "h2", c); err != nil || c.proposals != 0 {
		t.Errorf("got %d proposals and the error %v, want neither", c.proposals, err)
	}
}

func TestOnlyFailedReportsAreLogged(t *testing.T) {
	for failure, want := range map[error]int{nil: 0, core.ErrBadCommand: 1, context.DeadlineExceeded: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := &testCluster{Cluster: clustertest.New(t, "h1")}
			c.Set(disk)
			c.before = func(context.Context, core.Command) error { return failure }
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			var log strings.Builder
			c.Report(ctx, "h1", c, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
			if got := strings.Count(log.String(), "cannot report"); got != want {
				t.Errorf("%v: got %d messages, want %d", failure, got, want)
			}
		})
	}
}

func TestRecordWithOtherDetailsIsOutdated(t *testing.T) {
	g1 := []string{"g1"}
	for _, part := range []core.Part{
		{Confined: true}, {Hung: true}, {Delayed: g1}, {Harmed: g1}, {Guests: g1}, {Replicas: g1},
		{Interrupted: g1}, {Suspects: []core.Suspect{{Excused: true}}},
	} {
		if e := (entry{Part: part}); e.agreesWith(core.PartRecord{}) || !e.agreesWith(core.PartRecord{Part: part}) {
			t.Errorf("want %+v to agree only with its own record", part)
		}
	}
}
