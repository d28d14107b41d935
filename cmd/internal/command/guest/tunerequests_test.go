package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestTuneWithOneFlagMakesOneRequest(t *testing.T) {
	const route = "POST /v1/guests/web1/tuning"
	for _, flag := range []string{"--yes", "--cpu", "--undo"} {
		n := newNode(t)
		n.Answers[route] = []any{apiv1.Tuning{Domain: "web1", Done: true, Changes: []apiv1.Change{
			{What: "no memory balloon", Code: apiv1.ChangeBalloon},
		}}}
		code, out, _ := n.Hamgr(t, "tune", "web1", flag)
		if code != 0 || n.Count(route) != 1 {
			t.Errorf("%s: got exit code %d after the requests %q, want one", flag, code, n.Asked)
		}
		if strings.Contains(out, tuningCosts[apiv1.ChangeBalloon]) == (flag == "--undo") {
			t.Errorf("%s: got %q, want the cost of a change only when it is made", flag, out)
		}
	}
}
