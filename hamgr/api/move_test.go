package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestMoveToAFailedPartIsRefused(t *testing.T) {
	w := worldAfter(t, core.Part{Kind: core.StatePart, Name: "/var", Health: core.HealthFailed}.Report("h3"))
	err := w.nodes["h1"].server.checkDestination(t.Context(), w.agreed.Protections["web1"], "h3", false)
	wantError(t, err, apiv1.CodeRefused, (&apiv1.Error{Code: apiv1.CodeRefused}).ExitCode(), "/var on h3 has failed")
}
