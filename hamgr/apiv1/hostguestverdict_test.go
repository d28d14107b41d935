package apiv1

import (
	"fmt"
	"testing"
)

func TestVerdictsOfUnprotectedGuests(t *testing.T) {
	for g, want := range map[HostGuest]string{
		{}:                               "|||",
		{Running: true, Protected: true}: "|||",
		{Running: true}:                  "unprotected|unprotected|quiet|",
		{Running: true, LastKnown: true, Node: "h2"}: "may-be-down|may be down (unprotected)|bad|it was running on h2, which does not respond",
	} {
		g.Assess()
		if v := g.Verdict; fmt.Sprintf("%s|%s|%s|%s", v.Condition, v.Text, v.Tone, v.Why) != want {
			t.Errorf("got %+v, want %s", v, want)
		}
	}
}
