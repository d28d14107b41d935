package diskmirror

import (
	"context"
	"errors"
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
