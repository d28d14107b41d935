package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestProtectMentionsABackupOnlyAfterARestore(t *testing.T) {
	p := commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection
	for _, restored := range []bool{false, true} {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{apiv1.Protected{Protection: p, Restored: restored}}
		code, _, errOut := n.Hamgr(t, "protect", "web1", "--wait=false")
		if code != 0 || strings.Contains(errOut, "options from its backup") != restored {
			t.Errorf("restored %v: got exit code %d and %q", restored, code, errOut)
		}
	}
}
