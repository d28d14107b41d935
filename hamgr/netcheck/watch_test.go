package netcheck

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/detour"
)

func TestWatchForgetsItsSurveysWithTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Network{
			Endpoint: &transport.Endpoint{}, State: func() core.State { return core.State{} },
			Heard: func() map[string]detector.PeerStatus { return nil },
		}
		rounds := []struct {
			pause         time.Duration // before the round
			known, leader bool
		}{
			{confirmDelay, false, true}, {confirmDelay, false, true}, {watchInterval, true, false},
			{confirmDelay, false, true}, {confirmDelay, false, true}, {watchInterval, true, false},
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		i, last := 0, time.Now()
		n.Watch(ctx, func() bool {
			c := rounds[i]
			if _, known := n.Faults(); known != c.known || time.Since(last) != c.pause || n.PendingReturn() != "" {
				t.Errorf("round %d: got known=%v and %q after %v, want %+v", i, known, n.PendingReturn(), time.Since(last), c)
			}
			if !c.leader {
				n.pendingReturn.Store("from the time as leader")
			}
			if i, last = i+1, time.Now(); i == len(rounds) {
				cancel()
			}
			return c.leader
		}, func() <-chan struct{} { return nil })
	})
}

func TestUnconfirmedSurveysKeepThePublishedFaults(t *testing.T) {
	var n Network
	var last surveyResult
	for i, c := range []struct {
		down      bool
		other     string
		published string
		faults    int
	}{
		{false, "fault A", "", 0}, {false, "fault A", "fault A", 1}, {false, "fault B", "fault A", 1},
		{true, "fault B", "fault B", 2}, {true, "fault C", "fault B", 2}, {false, "fault C", "fault C", 1},
	} {
		s := withDetours(detour.Status{Second: c.down, Active: c.down}, "h1-h2")
		s.reports["h3"] = apiv1.Paths{Address: c.other}
		n.publish(s, &last)
		got, _ := n.Faults()
		found := slices.ContainsFunc(got, func(f core.Unfit) bool { return strings.Contains(f.Why, c.published) })
		if len(got) != c.faults || c.faults > 0 && !found {
			t.Errorf("survey %d: got %v, want %d faults including %q", i, got, c.faults, c.published)
		}
	}
}
