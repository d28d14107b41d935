package api

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

func TestCheckOfNetworkDisksFollowsCopyShared(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	w.upgrade(t)
	info := running("web1")
	info.OnlyCopied, info.SharedDisks = true, []string{"vda"}
	w.nodes["h1"].agent.domains["web1"] = info

	for _, copyShared := range []bool{false, true} {
		rows, err := w.client("h2").CheckGuestWith(t.Context(), "web1", client.CheckOptions{CopyShared: copyShared})
		if fails := slices.ContainsFunc(rows, func(r apiv1.CheckResult) bool { return !r.OK }); err != nil || fails == copyShared {
			t.Errorf("copy-shared %v: got %+v (%v)", copyShared, rows, err)
		}
	}
}
