package api

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestOutdatedDisksAreAcceptedOnlyIfAllHostsKeepTheNewest(t *testing.T) {
	outdated := apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Newest: "/disks/7/vda.raw", Runs: "/srv/web1.raw"}}}
	w := newWorld(t, "h1", "h1", "h2")
	if err := checkNewestDisks(w.agreed, outdated, true); !errors.Is(err, core.ErrOlderHost) {
		t.Errorf("got %v with older hosts, want ErrOlderHost", err)
	}

	w.upgrade(t)
	if err := checkNewestDisks(w.agreed, outdated, true); err != nil {
		t.Errorf("got %v after the upgrade, want no error", err)
	}
}
