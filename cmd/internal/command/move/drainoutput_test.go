package move

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestDryRunOfADrainSaysThatItIsOne(t *testing.T) {
	n := newNode(t)
	answerWork(n, harmlessPlan, false)
	n.Want(t, 0, `"dry_run": true`, "", "drain", "h1", "--dry-run", "-o", "json")
}

func TestDryRunOfADrainWarnsAboutUnprotectedGuests(t *testing.T) {
	n := newNode(t)
	answerWork(n, harmlessPlan, false)
	var unprotected apiv1.HostGuest
	unprotected.Domain, unprotected.Node, unprotected.Running = "build", "h1", true
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{unprotected}}

	n.Want(t, 0, "", "stay on h1 and will stop if it shuts down: build", "drain", "h1", "--dry-run")
}
