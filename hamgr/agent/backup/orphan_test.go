package backup

import (
	"log/slog"
	"net"
	"os"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestKilledStandbyFreesItsReplicaWithoutTheManagers(t *testing.T) {
	n := node.New(node.Config{Name: "h2", RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, &managers{})
	conn, _ := net.Pipe()
	s := newStandby(t.Context(), New(n, nil), conn, nil, wire.Hello{Domain: "g1"})
	dir, died := t.TempDir(), make(chan struct{})
	r, err := storage.NewReplica(dir, storage.Identity{}, wire.Layout{Blocks: []wire.Block{{Size: 4096}}}, nil)
	must(t, err)
	s.guest.(*memoryReplica).replica, s.died = r, died
	close(died)
	s.watch()
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("got the files %v, want the replica freed", left)
	}
	if _, err := s.Restore(core.Protection{}); err == nil {
		t.Error("got a restore from the freed replica, want an error")
	}
}

// A replica outlives its connection until the managers have decided, and the OOM killer may strike meanwhile.
func TestStandbyKilledAfterItsConnectionFreesItsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node.New(node.Config{Name: "h2", RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, &managers{})
		s := newStandby(t.Context(), New(n, nil), nil, nil, wire.Hello{Domain: "g1"})
		replica, died := s.guest.(*memoryReplica), make(chan struct{})
		s.died = died
		close(s.over)
		go s.watch()
		synctest.Wait()
		if replica.freed {
			t.Error("the replica was freed while its standby was alive")
		}
		close(died)
		synctest.Wait()
		if !replica.freed {
			t.Error("the replica was not freed")
		}
	})
}
