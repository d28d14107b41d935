package primary

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestStatsCountTheEventsThatWereNotReported(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}})
	var want uint64
	for range 20 {
		if j.events.Record(virt.Event{Kind: virt.EventWatchdog, Detail: "reset"}).Detail == "" {
			want++
		}
	}
	if got := j.Stats().EventsOverBudget; got != want || got == 0 {
		t.Errorf("got %d events over budget, want %d, and more than none", got, want)
	}
}
