package main

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/client"
)

func TestOutageCountsFromTheStopOfTheHost(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(1e6 + ms) }
	trace := apiv1.Failover{Moments: []apiv1.Moment{
		{What: apiv1.Decided, Time: at(80)}, {What: apiv1.Received, Time: at(85)}, {What: apiv1.Running, Time: at(100)},
	}}
	responses := []client.Sample{{Sent: at(1)}, {Sent: at(110)}, {Sent: at(120)}}

	got, err := outageOf(trace, at(0), responses)
	if want := (outage{detect: 80, informed: 85, restore: 20, first: 110}); got != want {
		t.Errorf("got %+v (%v), want %+v", got, err, want)
	}
	if got, err := outageOf(trace, at(90), responses); err == nil {
		t.Errorf("got %+v from the trace of an earlier failover, want an error", got)
	}
}
