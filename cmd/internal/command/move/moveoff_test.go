package move

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// stoppedOn returns a cluster in which web1 is off on a host.
func stoppedOn(host string, transfer core.Transfer, spare core.Spare) apiv1.Status {
	s := commandtest.ThreeHosts(core.Off, host, "")
	s.Protections[0].Disks, s.Protections[0].Transfer, s.Protections[0].Spare = true, transfer, spare
	return s
}

var (
	offPlan    = []core.GuestPlan{{Domain: "web1", From: "h1", To: "h2", Backup: "h3", Off: true}}
	offAtFirst = stoppedOn("h1", core.Transfer{}, core.Spare{})
	offMoving  = stoppedOn("h1", core.Transfer{Host: "h2", Move: true}, core.Spare{})
	offArrived = stoppedOn("h2", core.Transfer{}, core.Spare{Node: "h1"})
)

func TestMoveOfAStoppedGuest(t *testing.T) {
	failing := stoppedOn("h1", core.Transfer{Host: "h2", Move: true, Problem: "no space"}, core.Spare{})
	for name, c := range map[string]struct {
		answer      any
		then        []any
		code        int
		out, errOut string
	}{
		"it arrives":     {then: []any{offMoving, offArrived}, out: "web1 is on h2 now, and stays off", errOut: "copying its disks to h2"},
		"it is quick":    {answer: offArrived.Protections[0].Protection, out: "web1 is on h2 now", errOut: "without being started"},
		"it fails":       {then: []any{failing, offAtFirst}, code: 1, errOut: "stays on h1: " + failing.Protections[0].Transfer.Failure()},
		"it is taken":    {then: []any{offAtFirst}, code: 1, errOut: "stays on h1: the move was cancelled"},
		"it is started":  {then: []any{commandtest.ThreeHosts(core.Solo, "h1", "")}, code: 1, errOut: "it was started"},
		"an older node":  {answer: apiv1.Failure(apiv1.CodeNotFound, "", "no route"), code: 4, errOut: "upgrade all hosts"},
		"it is rejected": {answer: apiv1.Failure(apiv1.CodeRefused, "", "h2 is drained"), code: 1, errOut: "h2 is drained"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			if c.answer == nil {
				c.answer = offMoving.Protections[0].Protection
			}
			n.Answers["POST /v1/plan"], n.Answers["POST /v1/protections/web1/move"] = []any{offPlan}, []any{c.answer}
			n.Answers["GET /v1/status"] = append([]any{offAtFirst}, c.then...)
			n.Want(t, c.code, c.out, c.errOut, "move", "web1", "h2")
			if n.Count("POST /v1/protections/web1/failover") > 0 {
				t.Errorf("got the requests %q, want none that starts the guest", n.Asked)
			}
		})
	}
}

func TestMoveOfAStoppedGuestEndsEarly(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{offMoving}
	n.Answers["POST /v1/protections/web1/move"] = []any{offMoving.Protections[0].Protection}
	n.Answers["DELETE /v1/protections/web1/failover"] = []any{offAtFirst.Protections[0].Protection}
	n.Want(t, 1, "", "web1 is still being copied to h2", "move", "web1", "h2", "--timeout", "1s")
	n.Want(t, 0, "The move was cancelled", "", "move", "web1", "h1")
}

func TestBalanceMovesAStoppedGuest(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"], n.Answers["POST /v1/plan"] = []any{offAtFirst}, []any{offPlan}
	n.Answers["POST /v1/protections/web1/move"] = []any{offArrived.Protections[0].Protection}
	n.Want(t, 0, "web1 is on h2 now, and stays off", "", "balance")
}

func TestDrainOfStoppedGuests(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{struct{}{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	n.Answers["GET /v1/status"] = []any{offAtFirst}
	n.Want(t, 0, "still holds web1 (off). Before you erase this host, drain it without", "", "drain", "h1", "--keep-stopped")
	if got := strings.Join(n.Asked, "\n"); !strings.Contains(got, `"keep_stopped":true`) || strings.Contains(got, "/v1/plan") {
		t.Errorf("got the requests %s, want a drain that keeps the guest, and no plan", got)
	}

	replica := []core.GuestPlan{{Domain: "db", From: "h3", To: "h3", Off: true}}
	n.Answers["POST /v1/plan"] = []any{append(replica, offPlan...), offPlan}
	n.Want(t, 0, "off h1: web1\nReplicas to rebuild elsewhere: db\ndb will stay on h3 without being started\n"+
		"web1 will move to h2 without being started, with its replica on h3\n", "", "drain", "h1", "--dry-run")

	safe := stoppedOn("h2", core.Transfer{}, core.Spare{Node: "h3", Complete: true})
	n.Answers["GET /v1/status"] = []any{offAtFirst, safe}
	n.Want(t, 0, "no protected guests or replicas remain", "web1 will move to h2", "drain", "h1")
}
