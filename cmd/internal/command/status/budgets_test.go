package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestBudgetsAreMentionedOnlyWhenTheyWereExceeded(t *testing.T) {
	for _, over := range []uint64{0, 1} {
		rows := fmt.Sprint(checkpointRows(apiv1.Stats{InputCopied: 9, InputOverBudget: over, EventsOverBudget: over}))
		for _, text := range []string{"exceeded the budget", "too frequent"} {
			if strings.Contains(rows, text) != (over > 0) {
				t.Errorf("%d over budget: got %s, want %q only for more than none", over, rows, text)
			}
		}
	}
}
