package diskmirror

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/storageid"
)

type emptyCluster struct{ node.Cluster }

func (emptyCluster) State() core.State { return core.State{} }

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
		v.node.Cluster, v.node.Host = emptyCluster{}, func(core.Node) hosts.Host { return backup }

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
		n, ended := &node.Node{Cluster: emptyCluster{}}, make(chan struct{})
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
				lifetime: lifetime, node: n, log: slog.New(slog.DiscardHandler),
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
		want(starts(core.Protected, false), "an operator's to start")
		for _, automatic := range []bool{false, true} {
			_, err := v.Verify(t.Context(), apiv1.VerifyRequest{Automatic: automatic})
			want((err != nil) == automatic, "only an operator to join a run that is under way")
		}
		close(ended)
		synctest.Wait()
		want(starts(core.Protected, true), "the next one to start")
	})
}
