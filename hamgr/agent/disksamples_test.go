package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestDescriptionRenewsTheSamplesOfAGuestWithoutASession(t *testing.T) {
	b := newBench(t)
	b.define("")
	info, err := b.a.node.Libvirt.Inspect(t.Context(), "web1")
	b.must(err)
	b.a.newJob(b.a.told, core.Protection{Order: core.Order{Domain: "web1"}}, false)
	var got []time.Duration
	b.a.expireEstimate = func(_ string, maxAge time.Duration) { got = append(got, maxAge) }

	b.must(b.a.describeRunning(t.Context(), info, &apiv1.DomainInfo{Findings: &apiv1.GuestFindings{}}))
	if want := []time.Duration{sampleAgeForUsers}; !slices.Equal(got, want) {
		t.Errorf("got the maximum ages %v, want %v", got, want)
	}
}
