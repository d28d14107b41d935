package driver

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestConditions(t *testing.T) {
	plain := guest(core.Protected, "h1", 2)
	withStats, degraded := plain, plain
	withStats.Stats = new(apiv1.Stats)
	degraded.WantedMode = core.Buffer

	tests := []struct {
		condition Condition
		guest     apiv1.ProtectionStatus
		leader    string
		want      bool
	}{
		{After(1), plain, "", true},
		{After(2), plain, "", false},
		{On("h1"), plain, "", true},
		{On("h2"), plain, "", false},
		{NotOn("h1"), plain, "", false},
		{NotOn("h2"), plain, "", true},
		{Without("h1"), plain, "", false},
		{Without("h2"), plain, "", false},
		{Without("h3"), plain, "", true},
		{WithStats(), plain, "", false},
		{WithStats(), withStats, "", true},
		{InWantedMode(), plain, "", true},
		{InWantedMode(), degraded, "", false},
		{LeaderElsewhere(), plain, "", false},
		{LeaderElsewhere(), plain, "h1", false},
		{LeaderElsewhere(), plain, "h2", true},
	}
	for _, test := range tests {
		t.Run(test.condition.Text, func(t *testing.T) {
			if got := test.condition.Holds(apiv1.Status{Leader: test.leader}, test.guest); got != test.want {
				t.Errorf("got %t, want %t", got, test.want)
			}
		})
	}
}
