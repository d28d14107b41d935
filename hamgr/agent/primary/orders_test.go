package primary

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
)

// blockedUntil is a backup host whose port forwards from that time on.
type blockedUntil time.Time

func (b blockedUntil) PreparePorts(context.Context, string, uint64, []apiv1.SourceAddress) (string, error) {
	if time.Now().Before(time.Time(b)) {
		return "the port is blocked", nil
	}
	return "", nil
}

func (blockedUntil) FlushReplica(context.Context, string, uint64) (int64, error) {
	return 0, errors.New("its disk has failed")
}

// simulate lets simulated time pass, and the job react.
func simulate(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// requestMove returns a job that has just been told to move its guest to a port that is blocked for the given time.
func requestMove(t *testing.T, mode core.Mode, blocked time.Duration) (*Job, *fakeCluster, core.Protection) {
	o := core.Protection{
		Order: core.Order{Domain: "g1", Mode: mode},
		Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3, Phase: core.Protected},
	}
	c := &fakeCluster{Current: core.State{Protections: map[string]core.Protection{"g1": o}}}
	j, backup := newJob(t, c, o), blockedUntil(time.Now().Add(blocked))
	j.node.Host = func(core.Node) hosts.Host { return hoststest.Local(backup) }
	go j.approveMoves(t.Context())
	o.Moving = true
	j.Update(core.State{}, o)
	return j, c, o
}

func TestMoveIsHiddenUntilThePortForwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, c, o := requestMove(t, core.Buffer, 30*time.Second)
		simulate(29 * time.Second)
		waiting := j.Order()
		j.Update(core.State{}, o)
		if waiting.Moving || j.Order() != waiting {
			t.Errorf("got the orders %+v and %+v while the port is blocked, want one that hides the move",
				waiting, j.Order())
		}
		status, alarm := j.Stats().BlockedPort, j.backupNetworkProblem("h2")
		if !strings.Contains(status, "h2") || alarm != "" {
			t.Errorf("got the status %q and the alarm %q, want only a status", status, alarm)
		}

		if simulate(2 * time.Second); j.Order().Moving {
			t.Error("the move does not wait for the guest's last changes")
		}
		simulate(10 * time.Second) // No session sends them, so that wait expires.
		if request, _ := j.orders.pendingMove(); !j.Order().Moving || request != nil || len(c.ProposedKinds()) > 0 {
			t.Errorf("got %+v and the commands %v, want the move to proceed", j.Order(), c.ProposedKinds())
		}
	})
}

func TestMoveToABlockedPortFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, c, o := requestMove(t, core.Checkpoint, 2*time.Minute)
		simulate(hostnet.MaxBlocked + time.Second)
		if j.Order().Moving || !slices.Equal(c.ProposedKinds(), []core.Kind{core.MoveFailed}) {
			t.Errorf("got %+v and the commands %v, want a failed move", j.Order(), c.ProposedKinds())
		}
		o.MoveFailedAt = time.Now() // The job has missed the state between the failure and the next request.
		j.Update(core.State{}, o)
		simulate(time.Second)
		if j.backupNetworkProblem("h2") == "" {
			t.Error("a port that stays blocked raises no alarm")
		}
		simulate(time.Minute)
		if !j.Order().Moving {
			t.Error("the second request was not approved")
		}
	})
}

func TestGuestIsNotPausedIfItsDestinationCannotFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, c, o := requestMove(t, core.Buffer, time.Second)
		o.Disks, o.MoveFailedAt = true, time.Now()
		j.Update(core.State{}, o)
		simulate(time.Minute)
		if j.Order().Moving || !slices.Equal(c.ProposedKinds(), []core.Kind{core.MoveFailed}) {
			t.Errorf("got %+v and the commands %v, want a failed move", j.Order(), c.ProposedKinds())
		}
	})
}

func TestWithdrawnMoveIsNotApproved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, c, o := requestMove(t, core.Buffer, 30*time.Second)
		simulate(time.Second)
		request, _ := j.orders.pendingMove()
		o.Moving = false
		j.Update(core.State{}, o)
		if pending, _ := j.orders.pendingMove(); pending != nil {
			t.Errorf("got the request %+v after its withdrawal, want none", pending)
		}
		j.orders.approveMove(request)
		simulate(time.Hour)
		if j.Order().Moving || len(c.ProposedKinds()) > 0 {
			t.Errorf("got %+v and the commands %v, want nothing to happen", j.Order(), c.ProposedKinds())
		}
	})
}

func TestMigrationStartsBeforeItsPortExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, _, _ := requestMove(t, core.ModeRestart, time.Hour)
		if synctest.Wait(); !j.Order().Moving {
			t.Error("the request is hidden in restart mode")
		}
	})
}

// In restart mode, the migration flushes the replica itself.
func TestMoveStaysHiddenIfTheFlushIsRefused(t *testing.T) {
	conflict := apiv1.Failure(apiv1.CodeConflict, "", "the replica is gone")
	for name, c := range map[string]struct {
		mode    core.Mode
		err     error // nil: the flush stalls
		refused bool
	}{
		"buffer mode":     {mode: core.Buffer, err: conflict, refused: true},
		"restart mode":    {mode: core.ModeRestart, err: conflict},
		"another error":   {mode: core.Buffer, err: errors.New("its disk has failed"), refused: true},
		"a stalled flush": {mode: core.ModeRestart},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := core.Protection{
					Order: core.Order{Domain: "g1", Mode: c.mode},
					Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3, Phase: core.Protected},
				}
				o.Disks = true
				cluster := &fakeCluster{Current: core.State{
					Protections: map[string]core.Protection{"g1": o}, Nodes: map[string]core.Node{"h1": {}},
				}}
				j, backup := newJob(t, cluster, o), hoststest.Local(blockedUntil{})
				backup.FlushReplica = func(ctx context.Context, _ string, _ uint64) (int64, error) {
					if c.err == nil {
						<-ctx.Done()
					}
					return 0, cmp.Or(c.err, ctx.Err())
				}
				j.node.Host = func(core.Node) hosts.Host { return backup }
				go j.approveMoves(t.Context())
				o.Moving = true
				j.Update(core.State{}, o)

				simulate(2 * time.Second)
				if j.Order().Moving == c.refused || slices.Contains(cluster.ProposedKinds(), core.MoveFailed) != c.refused {
					t.Errorf("got %+v and the commands %v, want a refusal: %t", j.Order(), cluster.ProposedKinds(), c.refused)
				}
			})
		})
	}
}

func TestOwnerIsConfirmedOnlyByNewValidLease(t *testing.T) {
	const patience = 100 * time.Millisecond
	length := lease.Length(patience)
	for name, c := range map[string]struct {
		arrives, lasts time.Duration // counted from the call
		want           bool
	}{
		"no lease":                {time.Hour, time.Hour, false},
		"from before the call":    {0, length - 1, false},
		"expired when it arrives": {2 * length, 2*length - 1, false},
		"new":                     {length, 2 * length, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			j, began := newJob(t, &fakeCluster{},
				core.Protection{Owner: core.Owner{Primary: "h1", Generation: 1}}), time.Now()
			j.node.Patience = patience
			j.node.Lease = func(core.State) time.Time {
				if time.Since(began) < c.arrives {
					return time.Time{}
				}
				return began.Add(c.lasts)
			}
			if got := j.orders.ConfirmOwner(t.Context()); got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestConfirmationIsANewOrder(t *testing.T) {
	if sameOrder(&core.Protection{Remarks: core.Remarks{Provisional: true}}, &core.Protection{}) {
		t.Error("a job that waits for the confirmation of its failover would not continue")
	}
}
