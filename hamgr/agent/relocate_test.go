package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

// TestMoveReportsOnlyItsOwnResult starts the earlier move directly, because libvirt's test driver has no block jobs.
// The requested directory does not exist, so the error of a new move shows that one was planned.
func TestMoveReportsOnlyItsOwnResult(t *testing.T) {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer host.Close()
	host.Images.Own = t.TempDir()
	dir := t.TempDir() + "/missing"
	const newMove = "0 disks, there is no directory"
	failure := errors.New("the earlier move failed")
	for name, c := range map[string]struct {
		id   moveTarget
		done bool
		err  error
		want string
	}{
		"same move, done":            {id: moveTarget{request: apiv1.DiskMoveRequest{Dir: dir}}, done: true, want: "1 disks, <nil>"},
		"same move, failed":          {id: moveTarget{request: apiv1.DiskMoveRequest{Dir: dir}}, err: failure, want: failure.Error()},
		"other directory, done":      {id: moveTarget{request: apiv1.DiskMoveRequest{Dir: "/A"}}, done: true, want: newMove},
		"other directory, failed":    {id: moveTarget{request: apiv1.DiskMoveRequest{Dir: "/A"}}, err: failure, want: newMove},
		"other directory, running":   {id: moveTarget{request: apiv1.DiskMoveRequest{Dir: "/A"}}, want: "already being moved to /A"},
		"before the last protection": {id: moveTarget{request: apiv1.DiskMoveRequest{Dir: dir}, protection: 7}, done: true, want: newMove},
	} {
		a := readyAgent(t, host)
		startMove(t, a, c.id, c.done || c.err != nil, c.err)

		m, err := a.MoveDisks(t.Context(), "test", apiv1.DiskMoveRequest{Dir: dir + "/"})
		if got := fmt.Sprintf("%d disks, %v", len(m.Disks), err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func readyAgent(t *testing.T, host *virt.Host) *Agent {
	config := node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	a := New(node.New(config, noCluster{}))
	a.node.Libvirt, a.ctx = host, t.Context()
	close(a.ready)
	return a
}

// startMove starts a move of the guest "test" that finishes with err, or runs until the test ends.
func startMove(t *testing.T, a *Agent, target moveTarget, finishes bool, err error) *moveJob {
	state := move{target: target, disks: []apiv1.MovedDisk{{To: target.request.Dir + "/vda.qcow2"}}}
	job, startErr := a.moves.Start(t.Context(), jobs.Spec{Guest: "test", Key: "test"}, state,
		func(ctx context.Context, _ *moveJob) error {
			if !finishes {
				<-ctx.Done()
			}
			return err
		})
	check.Must(t, startErr)
	if finishes {
		<-job.Done()
	}
	return job
}

// TestAnIDReturnsOnlyItsOwnJob has a failed move followed by a successful one to the same directory.
func TestAnIDReturnsOnlyItsOwnJob(t *testing.T) {
	a, target := readyAgent(t, nil), moveTarget{request: apiv1.DiskMoveRequest{Dir: "/A"}}
	failed := startMove(t, a, target, true, errors.New("disk full"))
	succeeded := startMove(t, a, target, true, nil)
	rehearsal, err := a.rehearsals.Start(t.Context(), jobs.Spec{Guest: "test"}, apiv1.Rehearsal{},
		func(context.Context, *rehearsalJob) error { return nil })
	check.Must(t, err)

	const unknown = "no longer has a record"
	for _, c := range []struct{ kind, guest, id, want string }{
		{"move", "test", failed.ID, "false, disk full"},
		{"move", "test", succeeded.ID, "true, <nil>"},
		{"move", "test", failed.ID, "false, disk full"}, // A second client follows the same move.
		{"move", "other", succeeded.ID, unknown},
		{"move", "test", rehearsal.ID, unknown},
		{"rehearsal", "test", rehearsal.ID, "true, <nil>"},
		{"rehearsal", "other", rehearsal.ID, unknown},
	} {
		var got string
		if c.kind == "move" {
			m, err := a.MoveDisks(t.Context(), c.guest, apiv1.DiskMoveRequest{ID: c.id, Dir: target.request.Dir})
			got = fmt.Sprintf("%t, %v", m.Done, err)
		} else {
			r, err := a.Rehearse(t.Context(), c.guest, apiv1.RehearsalRequest{ID: c.id})
			got = fmt.Sprintf("%t, %v", r.Done, err)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s %s of %s: got %q, want %q", c.kind, c.id, c.guest, got, c.want)
		}
	}
}

func TestOnlyARunningMoveProtectsItsDestination(t *testing.T) {
	a, target := readyAgent(t, nil), moveTarget{request: apiv1.DiskMoveRequest{Dir: "/A"}}
	if startMove(t, a, target, true, nil); a.isMoving("test") {
		t.Error("a finished move counts as running")
	}

	startMove(t, a, target, false, nil)
	if got := [2]bool{a.isMoving("test"), a.isMoving("other")}; got != [2]bool{true, false} {
		t.Errorf("got %v for the moving guest and another one, want true and false", got)
	}
}

func TestMoveWaitsWhileTheReplicaIsFlattened(t *testing.T) {
	libvirt, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer libvirt.Close()
	slow := func(polls int) (uint64, error) { time.Sleep(40 * time.Second); return uint64(400 - 100*polls), nil }
	for name, c := range map[string]struct {
		keeper string
		answer func(polls int) (uint64, error) // polls is 0 for the start
		took   time.Duration
		shown  string
	}{
		"no stale replica": {},
		"slow progress":    {"h2", slow, 200 * time.Second, "[7/9 7/309 107/309 207/309]"},
		"no progress":      {"h2", func(int) (uint64, error) { return 5, nil }, flattenPatience, "[7/9 7/14]"},
		"a refusal":        {"h2", func(int) (uint64, error) { return 0, errors.New("refused") }, 0, "[]"},
		"the host fails": {"h2", func(polls int) (uint64, error) {
			return 5, map[int]error{1: errors.New("unreachable")}[polls]
		}, 0, "[7/9]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := clustertest.New(t, "h1", "h2", "h3")
			cluster.Protect(core.Order{Domain: "test", UUID: "u", Disks: true}, "h1", "h2")
			cluster.Do("test", core.Command{Kind: core.GoSolo})
			cluster.Edit("test", func(p *core.Protection) { p.Keeper = c.keeper })
			a := newAgent(t)
			var log strings.Builder
			a.node.Cluster, a.node.Libvirt, a.node.Log = cluster, libvirt, slog.New(slog.NewTextHandler(&log, nil))
			job := startMove(t, a, moveTarget{request: apiv1.DiskMoveRequest{Dir: "/default-pool"}}, false, nil)
			setProgress(job, "", 7, 9)
			progress := func() string { return fmt.Sprintf("%d/%d", job.State().disks[0].Copied, job.State().disks[0].Total) }

			polls, shown := 0, []string{}
			a.node.Host = func(n core.Node) hosts.Host {
				return hosts.Host{FlattenReplica: func(
					_ context.Context, guest string, generation uint64, start bool, pools map[string]string,
				) (uint64, error) {
					if pools[""] != "default-pool" {
						t.Errorf("%s: got the pools %v, want that of the destination", name, pools)
					}
					if c.answer == nil || n.Name != "h2" || generation != cluster.Guest(guest).Generation || start != (polls == 0) {
						t.Errorf("%s: got an unexpected request to %s after %d others", name, n.Name, polls)
						return 0, nil
					}
					if !start {
						shown = append(shown, progress())
					}
					polls++
					return c.answer(polls - 1)
				}}
			}
			began := time.Now()
			a.flattenReplica(t.Context(), job)()
			took, got := time.Since(began).Truncate(time.Second), fmt.Sprint(slices.Compact(shown))
			if took != c.took || got != cmp.Or(c.shown, "[]") || progress() != "7/9" {
				t.Errorf("%s: got %v with %s and finally %s, want %v with %s and 7/9", name, took, got, progress(), c.took, c.shown)
			}
			if gaveUp := c.answer != nil && name != "slow progress"; strings.Contains(log.String(), "does not wait") != gaveUp {
				t.Errorf("%s: got the log %q, want a cause only if the wait has failed", name, &log)
			}
		})
	}
}
