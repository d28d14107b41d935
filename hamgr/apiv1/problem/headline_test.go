package problem

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestOnlyAProtectedGuestIsCalledDegraded(t *testing.T) {
	for _, c := range []struct {
		phase core.Phase
		facts GuestFacts
		want  bool
	}{
		{core.Protected, GuestFacts{Unreachable: "no carrier"}, true},
		{core.Protected, GuestFacts{ClockLoss: minClockLoss}, false},
		{core.Solo, GuestFacts{Unreachable: "no carrier"}, false},
	} {
		list := OfGuest(core.Protection{Owner: core.Owner{Phase: c.phase}}, c.facts, time.Now())
		if got := fmt.Sprint(list); len(list) == 0 || strings.Contains(got, "is degraded") != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestFirstSyncMentionsNoEarlierAttempt(t *testing.T) {
	p := core.Protection{Owner: core.Owner{Phase: core.Syncing, Backup: "h2"}}
	if got := fmt.Sprint(OfGuest(p, GuestFacts{}, time.Now())); strings.Contains(got, "previous attempt") {
		t.Errorf("got %s, want no earlier attempt", got)
	}
}
