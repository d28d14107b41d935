package main

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/testbed"
)

// stop stops a client, and fails unless all of its responses were correct.
func (p *guestLab) stop(c *testbed.Client) ([]client.Sample, error) {
	r := c.Stop()
	if r.Error != "" || r.Lost+r.RolledBack > 0 || r.TCPReset {
		return nil, fmt.Errorf("got the client's result %+v, want no reset, loss, rollback or error", r)
	}
	return c.Samples(), nil
}

// firstAfter returns the time of the first response after at, or zero if there was none.
func firstAfter(samples []client.Sample, at time.Time) (first time.Time) {
	for _, x := range samples {
		if got := x.Sent.Add(x.Latency); got.After(at) && (first.IsZero() || got.Before(first)) {
			first = got
		}
	}
	return first
}
