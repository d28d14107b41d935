package primary

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAProtectedGuestIsFrozenForASnapshot(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	p := guestIn(core.Buffer, core.Solo)
	p.Domain = "test" // the driver's own
	j := newJob(t, &fakeCluster{}, p)
	j.node.Libvirt = h
	q, take := apiv1.SnapshotRequest{Freeze: apiv1.FreezeOff}, func() error { return os.ErrInvalid }

	if s, err := j.WhileFrozen(t.Context(), q, take); !errors.Is(err, os.ErrInvalid) || !strings.Contains(s.NotFrozen, "not requested") {
		t.Errorf("got %+v and %v, want the result of the snapshot, and why the guest was not frozen", s, err)
	}
	j.End(core.State{})
	if _, err := j.WhileFrozen(t.Context(), q, take); !strings.Contains(fmt.Sprint(err), "no longer protected") {
		t.Errorf("got %v, want a refusal", err)
	}
}
