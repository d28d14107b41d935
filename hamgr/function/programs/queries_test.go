package programs

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/history"
)

// TestFunctionsCost checks that a program's counters begin at its start, and survive a restart.
func TestFunctionsCost(t *testing.T) {
	stats := func(sent uint64) apiv1.Stats {
		return apiv1.Stats{BytesSent: sent, Function: &apiv1.FunctionStats{DelayMS: 0.5}}
	}
	got := samplesBetween(map[string]apiv1.Stats{"dhcp": stats(1000), "nat": stats(1000)},
		map[string]apiv1.Stats{"dhcp": stats(3000), "nat": stats(10), "new": stats(7)})
	if len(got) != 1 || got["dhcp"] != (history.Sample{Output: 0.5, Rate: 200}) {
		t.Errorf("got %+v, want one sample for dhcp, with output 0.5 and rate 200", got)
	}
}

// The cluster's state has the UUIDs that earlier releases derived.
func TestUUIDNeverChanges(t *testing.T) {
	if got, want := UUID("dhcp"), "30fb533d-5efc-5af6-ab99-d410d0d12a22"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
