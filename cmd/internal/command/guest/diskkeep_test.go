package guest

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestKeepSaysHowToBootALostGuest(t *testing.T) {
	n, lost := newNode(t), commandtest.ThreeHosts(core.Lost, "h1", "")
	n.Answers["GET /v1/status"] = []any{lost}
	n.Answers["POST /v1/protections/web1/keep"] = []any{lost.Protections[0].Protection}
	n.Want(t, 0, "start web1", "", "disks", "web1", "--keep", "h1")
}
