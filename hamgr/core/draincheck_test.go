package core

import "testing"

func TestHostThatWouldBeDrainedTakesNoReplica(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		s := situationAfter(t, withUnfitH3)
		const want = "g1 would have no replica, because h3 is unsuitable: no space"
		wantEqual(t, "a drain of "+host, WhyNotDrained(s.State, s.View, host), want)
		wantEqual(t, host+" is drained by the question", s.Nodes[host].Drained, false)
	}
}
