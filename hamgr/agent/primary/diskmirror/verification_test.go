package diskmirror

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

func TestVerificationDoesNotStartWhileAnImageIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		qemu := &fakeQEMU{}
		m := &Mirror{exporting: new(sync.Mutex), monitor: qemu.monitor}
		m.session.Info.Domain, _ = guestWithStalledCD(t)
		backup := hosts.Host{
			ReplicaChecksums: func(context.Context, string, apiv1.ChecksumRequest) (apiv1.Octets, error) {
				return nil, nil
			},
		}
		v := &Verifier{lifetime: t.Context(), node: &node.Node{}}
		v.node.Cluster, v.node.Host = &clustertest.Stub{}, func(core.Node) hosts.Host { return backup }

		if err := v.compare(t.Context(), &verification{mirror: m}); !errors.Is(err, storageid.ErrStalled) {
			t.Errorf("got %v, want %v", err, storageid.ErrStalled)
		}
		if len(qemu.commands) > 0 {
			t.Errorf("got the commands %v, want none", qemu.commands)
		}
	})
}

func TestAutomaticVerificationsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ended := &node.Node{Cluster: &clustertest.Stub{}}, make(chan struct{})
		n.Host = func(core.Node) hosts.Host {
			return hosts.Host{ReplicaChecksums: func(context.Context, string, apiv1.ChecksumRequest) (apiv1.Octets, error) {
				select {
				case <-ended:
				case <-t.Context().Done():
				}
				return nil, nil
			}}
		}
		lifetime, stop := context.WithCancel(t.Context())
		stop()          // A run then goes straight to its last request.
		var v *Verifier // of the latest guest
		starts := func(phase core.Phase, automatic bool) bool {
			p := &core.Protection{}
			p.UUID, p.Phase = "u", phase
			v = &Verifier{
				lifetime: lifetime, node: n, domain: "g1", log: slog.New(slog.DiscardHandler),
				synced:  func() *Mirror { return &Mirror{ctx: lifetime, exporting: new(sync.Mutex)} },
				current: func() (*core.Protection, <-chan struct{}) { return p, nil },
			}
			_, err := v.Verify(t.Context(), apiv1.VerifyRequest{Automatic: automatic})
			return err == nil
		}
		want := func(ok bool, what string) {
			if !ok {
				t.Errorf("want %s", what)
			}
		}
		want(!starts(core.Solo, true), "none without a replica")
		want(starts(core.Protected, true), "the first one to start")
		want(!starts(core.Protected, true), "the second one to be refused")
		want(v.Idle(), "a guest without a run to be idle")
		want(starts(core.Protected, false), "an operator's to start")
		want(!v.Idle(), "its guest to be busy")
		for _, automatic := range []bool{false, true} {
			_, err := v.Verify(t.Context(), apiv1.VerifyRequest{Automatic: automatic})
			want((err != nil) == automatic, "only an operator to join a run that is under way")
		}
		close(ended)
		synctest.Wait()
		want(starts(core.Protected, true), "the next one to start")
	})
}

func TestReplicaWithUnrepairedDifferencesIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		mismatched, repaired int
		cause                error
		givenUp              bool
	}{
		{0, 0, errVerifyStalled, false}, {65, 64, errNotRepaired, true},
		// A disk that returns wrong data and then hangs is the one that needs its replica.
		{1, 0, errVerifyStalled, false}, {1, 0, errVerifyInterrupted, false}, {1, 0, errVerifyStopped, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, givenUp := &node.Node{Cluster: &clustertest.Stub{}}, false
			n.Host = func(core.Node) hosts.Host {
				return hosts.Host{ReplicaChecksums: func(_ context.Context, _ string, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
					givenUp = givenUp || q.Damaged
					return nil, nil
				}}
			}
			p := core.Protection{}
			p.UUID = "u"
			v := &Verifier{
				lifetime: t.Context(), node: n, log: slog.New(slog.DiscardHandler),
				current: func() (*core.Protection, <-chan struct{}) { return &p, nil },
			}
			var progress apiv1.Verification
			progress.Mismatched, progress.Repaired = c.mismatched, c.repaired

			job, err := v.runs.Start(t.Context(), jobs.Spec{}, progress, func(ctx context.Context, job *verifyJob) error {
				job.Cancel(c.cause) // The run goes straight to its end.
				v.run(ctx, &verification{job, p, &Mirror{ctx: ctx, exporting: new(sync.Mutex)}, 0})
				return nil
			})
			check.Must(t, err)
			<-job.Done()
			v.runs.Close()
			if givenUp != c.givenUp {
				t.Errorf("got givenUp = %t after %d mismatches and %d repairs, want %t", givenUp, c.mismatched, c.repaired, c.givenUp)
			}
		})
	}
}

func TestOnlyAnAnswerShowsThatBlocksCannotBeSaved(t *testing.T) {
	for cause, want := range map[error]bool{
		&apiv1.Error{Message: "the disk is full"}: true, context.DeadlineExceeded: false,
		&apiv1.Error{Message: "the connection was reset", NoResponse: true}: false,
	} {
		n := &node.Node{Cluster: &clustertest.Stub{}}
		n.Host = func(core.Node) hosts.Host {
			return hosts.Host{ReplicaChecksums: func(context.Context, string, apiv1.ChecksumRequest) (apiv1.Octets, error) {
				return nil, cause
			}}
		}
		err := (&Verifier{node: n}).saveBlocks(t.Context(), &verification{}, 0, []uint64{1})
		if !errors.Is(err, cause) || errors.Is(err, errNotSaved) != want {
			t.Errorf("got %v, want errNotSaved = %t", err, want)
		}
	}
}

// verifierWithAnswer returns a verifier whose backup host answers each request with err.
func verifierWithAnswer(t *testing.T, err error) *Verifier {
	n := &node.Node{Cluster: &clustertest.Stub{}}
	n.Host = func(core.Node) hosts.Host {
		return hosts.Host{ReplicaChecksums: func(context.Context, string, apiv1.ChecksumRequest) (apiv1.Octets, error) {
			return nil, err
		}}
	}
	return &Verifier{lifetime: t.Context(), node: n}
}

func TestInterruptedRequestDoesNotShowThatBlocksCannotBeSaved(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	v := verifierWithAnswer(t, &apiv1.Error{Message: "context canceled"})
	if err := v.saveBlocks(ctx, &verification{}, 0, []uint64{1}); err == nil || errors.Is(err, errNotSaved) {
		t.Errorf("got %v, want an error that keeps the replica", err)
	}
}

func TestOnlyTheStartOfAVerificationHasAFixedTimeLimit(t *testing.T) {
	const slow = verifyStepTimeout * 2 / 3
	for name, c := range map[string]struct {
		delays map[string]time.Duration
		want   error
	}{
		"before the exports are ready": {map[string]time.Duration{"getfd": slow, "nbd-server-start": slow}, errVerifyStalled},
		"afterwards":                   {map[string]time.Duration{"getfd": slow, "query-block-exports": slow}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			qemu := qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
				time.Sleep(c.delays[command])
				return []any{}, nil
			}))
			m := &Mirror{exporting: new(sync.Mutex), monitor: func() *qmp.Client { return qemu }}
			m.session.Info.Domain = &libvirtxml.Domain{}
			v := verifierWithAnswer(t, nil)
			defer v.runs.Close()

			cause := make(chan error, 1)
			_, err := v.runs.Start(t.Context(), jobs.Spec{}, apiv1.Verification{}, func(ctx context.Context, job *verifyJob) error {
				err := v.compare(ctx, &verification{verifyJob: job, mirror: m})
				cause <- context.Cause(ctx)
				return err
			})
			check.Must(t, err)
			time.Sleep(2 * verifyStepTimeout)
			if got := check.Receive(t, cause, "the verification ends"); !errors.Is(got, c.want) {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}
