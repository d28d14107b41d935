package move

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestOnlyALeftPoolStopsAScript(t *testing.T) {
	for option, c := range map[string]struct {
		code   int
		errOut string
	}{core.PoolRule: {1, "The data of web1 will leave its storage pool."}, "prefer": {0, "a rule is broken"}} {
		n, plan := newNode(t), slices.Clone(harmlessPlan)
		plan[0].Breaks = []core.BrokenRule{{Option: option, Effect: "a rule is broken"}}
		answerWork(n, plan)
		if code, _, errOut := n.Hamgr(t, "drain", "h1"); code != c.code || !strings.Contains(errOut, c.errOut) {
			t.Errorf("%s: got exit code %d and %q, want %+v", option, code, errOut, c)
		}
	}
}
