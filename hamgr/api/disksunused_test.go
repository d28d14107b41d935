package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestHostThatCannotListUnusedDisksIsTooOld(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	w.nodes["h1"].agent.broken = apiv1.ErrNoDomain
	list, err := w.client("h1").UnusedDisks(t.Context(), "")
	check.Must(t, err)
	if len(list) != 1 || list[0].Deletable != apiv1.DeletableUnknown || list[0].Reason != "its hamgr is too old" {
		t.Errorf("got %+v, want one unknown host", list)
	}
}
