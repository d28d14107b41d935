package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestGrowRequiresSolo(t *testing.T) {
	q := apiv1.GrowRequest{Disk: "vda", Bytes: 1 << 30}
	err := post(t, worldWithGuest(t).client("h1"), "/v1/protections/web1/grow", q, new(apiv1.Growth))
	wantError(t, err, apiv1.CodeConflict, 4, "while it is protected", "hamgr grow")
}
