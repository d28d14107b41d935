package replica

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/internal/diskread"
	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

// doubted is a replica whose primary takes a minute to verify it, unless a test changes the answer.
type doubted struct {
	*replica
	t        *testing.T
	answer   func(q apiv1.VerifyRequest, v *apiv1.Verification) error
	requests []int // in minutes since the start
}

func (d *doubted) setTimeBack() {
	stat, err := os.Stat(d.disks.Path(0))
	must(d.t, err)
	must(d.t, errors.Join(os.Chtimes(d.disks.Path(0), time.Time{}, stat.ModTime().Add(-time.Hour)), d.disks.Check()))
}

// inFirstAttempt applies a change to the first request that starts a verification, or to the one that follows it.
func (d *doubted) inFirstAttempt(following bool, change func(*apiv1.Verification) error) {
	d.answer = func(q apiv1.VerifyRequest, v *apiv1.Verification) error {
		if len(d.requests) > 1 || following != (q.ID != "") {
			return nil
		}
		return change(v)
	}
}

func TestDoubtIsVerifiedOnceAndNeverLost(t *testing.T) {
	const busy = 150 * time.Second
	unreachable := func(*apiv1.Verification) error { return errors.New("no route to host") }
	for name, c := range map[string]struct {
		prepare func(*doubted)
		want    []int
	}{
		"once":            {func(*doubted) {}, []int{1}},
		"no doubt":        {func(d *doubted) { d.disks.Doubt()() }, nil},
		"turned off":      {func(d *doubted) { d.node.VerifyInterval = 0 }, nil},
		"not delivered":   {func(d *doubted) { d.inFirstAttempt(false, unreachable) }, []int{1, 2}},
		"no final answer": {func(d *doubted) { d.inFirstAttempt(true, unreachable) }, []int{1, 362}},
		"incomplete": {func(d *doubted) {
			d.inFirstAttempt(true, func(v *apiv1.Verification) error { v.Incomplete = "stopped"; return nil })
		}, []int{1, 362}},
		"of another replica": {func(d *doubted) {
			d.inFirstAttempt(true, func(v *apiv1.Verification) error { v.Backup = "h3"; return nil })
		}, []int{1, 362}},
		"a new doubt meanwhile": {func(d *doubted) {
			d.inFirstAttempt(true, func(*apiv1.Verification) error { d.setTimeBack(); return nil })
		}, []int{1, 1202}},
		"a move does not wait for the pause": {func(d *doubted) {
			d.inFirstAttempt(true, func(*apiv1.Verification) error { d.setTimeBack(); return nil })
			time.AfterFunc(time.Hour, func() { d.noteDoubt(); _ = d.checkDoubt() })
		}, []int{1, 60}},
		"another guest's turn": {func(d *doubted) {
			d.host.doubting.Lock()
			time.AfterFunc(busy, d.host.doubting.Unlock)
		}, []int{3}},
		"an earlier verification": {func(d *doubted) {
			job, err := d.host.views.Start(d.ctx, jobs.Spec{Key: viewKey("g1", 1)}, nil, func(context.Context, *jobs.Job[*diskread.Reader]) error {
				time.Sleep(busy)
				return nil
			})
			must(d.t, err)
			d.t.Cleanup(job.Stop)
		}, []int{3}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, began := &doubted{t: t, answer: func(apiv1.VerifyRequest, *apiv1.Verification) error { return nil }}, time.Now()
				verify := func(_ context.Context, _ string, q apiv1.VerifyRequest) (apiv1.Verification, error) {
					v := apiv1.Verification{ID: "7", Node: "h1", Done: q == apiv1.VerifyRequest{ID: "7", Node: "h1"}}
					if v.Backup = "h2"; q.Automatic {
						d.requests = append(d.requests, int(time.Since(began).Minutes()))
					}
					err := d.answer(q, &v)
					return v, err
				}
				config := node.Config{
					Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
					VerifyInterval: 720 * time.Hour, Host: func(core.Node) hosts.Host { return hosts.Host{Verify: verify} },
				}
				d.replica = session(t, New(node.New(config, &site{t: t}), nil), 1, "a")
				defer d.disks.Close()
				d.setTimeBack()
				c.prepare(d)

				time.AfterFunc(50*time.Hour, d.disconnect)
				d.resolveDoubts()
				if remains := d.disks.Doubt() != nil; !slices.Equal(d.requests, c.want) || remains != (name == "turned off") {
					t.Errorf("got requests in the minutes %v and a remaining doubt: %t, want %v", d.requests, remains, c.want)
				}
			})
		})
	}
}

func TestMoveWaitsForTheVerificationOfADoubt(t *testing.T) {
	for interval, want := range map[time.Duration]string{time.Hour: apiv1.DetailInDoubt, 0: ""} {
		synctest.Test(t, func(t *testing.T) {
			config := node.Config{
				Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), VerifyInterval: interval,
			}
			h := New(node.New(config, &managers{}), nil)
			d := &doubted{t: t, replica: session(t, h, 1, "a")}
			defer d.disks.Close()
			enlist(d.replica)
			go d.flushDisks()
			defer synctest.Wait()
			defer d.disconnect()

			d.setTimeBack()
			if _, err := h.FlushReplica(t.Context(), "g1", 1); apiv1.DetailOf(err) != want || (err == nil) != (want == "") {
				t.Errorf("got %v with the interval %v, want %q", err, interval, want)
			}
			if _, next := d.flushes.last(); want != "" {
				if _, err := h.FlushReplica(t.Context(), "g1", 1); err == nil || wait.IsClosed(next) {
					t.Errorf("got %v for a known doubt, want a refusal that does not wait for a flush", err)
				}
			}
			if got := d.withDoubt("booted"); !strings.HasPrefix(got, "booted; check its file systems") {
				t.Errorf("got %q, want a warning for a takeover that does not wait", got)
			}

			d.disks.Doubt()()
			time.Sleep(2 * checkEvery)
			if err := d.checkDoubt(); err != nil || d.withDoubt("booted") != "booted" {
				t.Errorf("got %v and %q after the verification, want no doubt", err, d.withDoubt("booted"))
			}
		})
	}
}
