package guestwatch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

// testFreezer returns the Freezer of the test driver's own guest, which has no agent.
func testFreezer(t *testing.T, p core.Protection) *Freezer {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { host.Close() })
	n := newNode(core.State{Protections: map[string]core.Protection{"test": p}})
	n.Libvirt = host
	return NewFreezer(n, "test", func() uint64 { return 0 })
}

func TestGuestIsNotFrozenAgainBeforeItsThaw(t *testing.T) {
	for _, c := range []struct{ recorded, thawed, want bool }{{true, false, true}, {true, true, false}, {false, false, false}} {
		var p core.Protection
		p.Frozen = c.recorded
		f := testFreezer(t, p)
		f.thawed = c.thawed
		s, err := f.Around(t.Context(), p, apiv1.SnapshotRequest{}, func(guest virt.Info, frozen bool) (apiv1.Snapshot, error) {
			if guest.Name != "test" || frozen || f.mu.TryLock() {
				t.Errorf("got the guest %q and frozen = %t, or a freeze that could be ended meanwhile", guest.Name, frozen)
			}
			return apiv1.Snapshot{ID: "a"}, os.ErrInvalid
		})
		if strings.Contains(s.NotFrozen, "not been thawed yet") != c.want || s.ID != "a" || !errors.Is(err, os.ErrInvalid) {
			t.Errorf("%+v: got %+v and %v", c, s, err)
		}
		if !f.mu.TryLock() {
			t.Error("the guest could never be thawed again")
		}
	}
}

func TestUndefinedGuestIsNotFrozen(t *testing.T) {
	f := testFreezer(t, core.Protection{})
	f.domain = "missing"
	if _, err := f.Around(t.Context(), core.Protection{}, apiv1.SnapshotRequest{}, nil); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v, want %v", err, virt.ErrNoDomain)
	}
}

func TestSnapshotOfAReplicaHasTheGuestsDefinition(t *testing.T) {
	f := testFreezer(t, core.Protection{})
	f.node.Host = func(core.Node) hosts.Host {
		return hosts.Host{SnapshotReplica: func(_ context.Context, name string, _ uint64) (apiv1.Snapshot, error) {
			return apiv1.Snapshot{Domain: name}, nil
		}}
	}
	q := apiv1.SnapshotRequest{Freeze: apiv1.FreezeOff}
	s, err := f.Snapshot(t.Context(), core.Protection{}, q, nil)
	if s.Domain != "test" || !strings.Contains(s.PersistentXML, "<name>test</name>") || err != nil {
		t.Errorf("got %+v and %v, want the backup host's snapshot with the definition", s, err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Snapshot(ctx, core.Protection{}, q, nil); !strings.Contains(fmt.Sprint(err), "read the definition") {
		t.Errorf("got %v, want no snapshot without the definition", err)
	}
}
