package apiv1

import (
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestFailovers checks that a guest's events yield the last heartbeat of its old host, and the time at which it
// resumed.
func TestFailovers(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(1_000_000 + int64(ms)) }
	events := []core.Event{
		// the start of this failover has been discarded
		{Kind: core.Restored, Domain: "web1", Generation: 1, Time: at(0)},
		{Kind: core.FailOver, Domain: "web1", Generation: 2, Node: "h1", Target: "h2", Time: at(1000),
			Cause: "no heartbeat from h1 for 141ms, on its second path for 120ms; suspected by 2 of 3 managers"},
		{Kind: core.FailOver, Domain: "db1", Generation: 2, Time: at(1000)},
		{Kind: core.Restored, Domain: "web1", Generation: 2, Node: "h2", Time: at(1100),
			Cause: "restored epoch 327 in 90 ms"},
		{Kind: core.Move, Domain: "web1", Generation: 3, Time: at(5000), Cause: "asked by alice on h1"},
		{Kind: core.FailOver, Domain: "web1", Generation: 4, Node: "h2", Target: "h3", Time: at(5020)},
		{Kind: core.FailOver, Domain: "web1", Generation: 6, Node: "h3", Target: "h1", Time: at(9000),
			Cause: "QEMU has ended"},
	}

	want := []string{
		"2 h1 h2 restored epoch 327 in 90 ms [{last heartbeat 880} {decided 1000} {running 1100}]",
		"4 h2 h3  [{ordered 5000} {decided 5020}]",
		"6 h3 h1  [{decided 9000}]",
	}

	got := Failovers(events, "web1")
	if len(got) != len(want) {
		t.Fatalf("got %+v, want %d failovers", got, len(want))
	}
	for i, f := range got {
		var moments []string
		for _, m := range f.Moments {
			moments = append(moments, fmt.Sprintf("{%s %d}", m.What, m.Time.UnixMilli()-1_000_000))
		}
		if text := fmt.Sprint(f.Generation, " ", f.From, " ", f.To, " ", f.Result, " ", moments); text != want[i] {
			t.Errorf("%s\nwant %s", text, want[i])
		}
	}
}

// TestFailoverClocks checks that the steps of a host with a slow clock keep their order.
func TestFailoverClocks(t *testing.T) {
	var f Failover
	f.Add(Running, time.UnixMilli(900))
	f.Add(Decided, time.UnixMilli(1000))
	f.Add(Running, time.UnixMilli(2000))
	f.Add(Loaded, time.Time{})
	if len(f.Moments) != 2 || f.Moments[0].What != Decided || f.Moments[1] != (Moment{Running, time.UnixMilli(900)}) {
		t.Errorf("got %+v, want Decided and then Running", f.Moments)
	}
}
