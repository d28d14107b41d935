//go:build soak

package site

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/procgroup"
)

func TestMain(m *testing.M) {
	Init()
	os.Exit(m.Run())
}

// start starts a site with the default timeouts. Pass -artifacts to keep its logs.
func start(t *testing.T, z Size) *Site {
	check.NeedRoot(t)
	s, err := Start(t.Context(), Options{Size: z, Out: t.ArtifactDir()})
	check.Must(t, err)
	t.Cleanup(s.Close)
	runnotes.Addf("hosts: %d with fake agents and the default timeouts, and %d guests", z.Hosts, z.Guests)
	return s
}

// observation is a site at one moment.
type observation struct {
	Roles
	Counts
	guests []apiv1.ProtectionStatus // sorted by name
}

func observe(t *testing.T, s *Site) (o observation) {
	t.Helper()
	var err error
	o.Roles, err = s.Roles(t.Context())
	check.Must(t, err)
	o.Counts, err = s.Counts(t.Context())
	check.Must(t, err)
	status, err := s.Client(o.Leader).Status(t.Context())
	check.Must(t, err)
	if o.guests = status.Protections; len(o.guests) != s.Guests {
		t.Fatalf("got %d guests, want %d", len(o.guests), s.Guests)
	}
	return o
}

func TestNightlyBackupsDisturbNothing(t *testing.T) {
	for _, loops := range []int{0, 2} {
		t.Run(fmt.Sprint(loops, " busy loops"), func(t *testing.T) { testNightlyBackups(t, loops) })
	}
}

func testNightlyBackups(t *testing.T, busyLoops int) {
	s := start(t, Size{8, 200})
	before := observe(t, s)

	var others sync.WaitGroup
	defer others.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for range busyLoops {
		loop := procgroup.Command(ctx, "timeout", "10m", "sh", "-c", "while :; do :; done")
		loop.SysProcAttr.Setpgid, loop.SysProcAttr.Setsid = false, true // It competes with each node as an equal.
		check.Must(t, loop.Start())
		others.Go(func() { _ = loop.Wait() }) // It reports the signal.
	}
	others.Go(func() { operate(ctx, t, s) })

	written, err := s.NightlyBackup(ctx)
	cancel()
	others.Wait()
	if err != nil {
		t.Error(err)
	}

	after := observe(t, s)
	work := after.Since(before.Counts)
	t.Logf("%+v", work)
	runnotes.Addf("load: %d busy loops, %d requests and %d connections", busyLoops, work.Requests, work.Connections)
	if after.Term != before.Term {
		t.Errorf("got Raft's term %d after %d, want no election", after.Term, before.Term)
	}
	var disturbed, notOnce []string
	for i, p := range after.guests {
		if p.Generation != before.guests[i].Generation {
			disturbed = append(disturbed, p.Domain)
		}
		if written[p.Domain] != 1 {
			notOnce = append(notOnce, p.Domain)
		}
	}
	wantNone(t, "guests that failed over or lost their replica", disturbed)
	wantNone(t, "guests that were not backed up exactly once", notOnce)

	guests := int64(s.Guests)
	if work.Snapshots != guests || work.Refusals > 0 {
		t.Errorf("got %d snapshots and %d refused requests, want %d and none", work.Snapshots, work.Refusals, guests)
	}
	// A backup itself takes about ten requests. A claim of each guest by each host would add at least 14. The
	// connections include the surveys of the network and replacements for idle ones, which grow with the duration.
	if work.Requests > 15*guests || work.Connections > 15*guests {
		t.Errorf("got %d requests and %d connections, want at most 15 of either for each of the %d guests",
			work.Requests, work.Connections, guests)
	}
}

// operate reads and changes the cluster's state on one host after another, until ctx ends.
func operate(ctx context.Context, t *testing.T, s *Site) {
	for i := 0; wait.Sleep(ctx, time.Second) == nil; i++ {
		host := Host(i % s.Hosts)
		_, readErr := s.Hamgr(t.Context(), host, "status")
		_, changeErr := s.Hamgr(t.Context(), host, "undrain", host)
		if err := errors.Join(readErr, changeErr); err != nil {
			t.Error(err)
		}
	}
}

func TestEveryAlarmOfAFullHostArrives(t *testing.T) {
	s := start(t, Size{5, 300})
	before, earlier := observe(t, s), len(s.Notices())
	key := func(guest, kind string, stage alarm.Stage) string {
		return fmt.Sprintf("%s: %s %s", guest, kind, stage)
	}
	missing, failovers := map[string]bool{}, 0
	for _, p := range before.guests {
		switch before.Other {
		case p.Primary:
			failovers++
			missing[key(p.Domain, alarm.HostDown, alarm.Begins)] = true
			missing[key(p.Domain, alarm.Solo, alarm.Ends)] = true
		case p.Backup:
			missing[key(p.Domain, alarm.Solo, alarm.Begins)] = true
			missing[key(p.Domain, alarm.Solo, alarm.Ends)] = true
		}
	}
	if failovers < 60 {
		t.Fatalf("got %d guests on %s, want 60", failovers, before.Other)
	}
	runnotes.Addf("load: %d failovers and %d notices", failovers, len(missing))

	_, err := s.Fail(t.Context(), before.Roles)
	check.Must(t, err)
	wait.Within(t.Context(), check.Patience, 100*time.Millisecond, func() bool {
		for _, n := range s.Notices()[earlier:] {
			if n.Type == alarm.Failover { // The other managers have noticed the host's silence before the leader.
				n.Type, n.Stage = alarm.HostDown, alarm.Begins
			}
			delete(missing, key(n.Guest, n.Type, n.Stage))
		}
		return len(missing) == 0
	})
	wantNone(t, "notices that have not arrived", slices.Sorted(maps.Keys(missing)))
}

func wantNone(t *testing.T, what string, list []string) {
	t.Helper()
	if len(list) > 0 {
		t.Errorf("got %d %s, such as %q, want none", len(list), what, list[:min(len(list), 5)])
	}
}
