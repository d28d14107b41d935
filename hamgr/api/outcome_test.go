package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
)

// A primary whose failover is refused would never ask again.
func TestPostponedFailoverIsNoRefusal(t *testing.T) {
	err := apiv1.AsError((&Server{}).outcome(t.Context(), cluster.ErrBackupAbsent))
	if err.Code != apiv1.CodeConflict || core.Refused(err) {
		t.Errorf("got %+v, want a conflict that is not final", *err)
	}
}
