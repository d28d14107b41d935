package apiv1

import (
	"reflect"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestLastHeartbeat parses the detector's real message.
func TestLastHeartbeat(t *testing.T) {
	now := time.Unix(1000, 0)
	sight := judge.New("h3", 250*time.Millisecond, time.Second)
	sight.SetPeers([]string{"h1"}, now)
	sight.Tick(now)
	for range 300 {
		now = now.Add(time.Millisecond)
		sight.Tick(now)
	}
	dead, cause := sight.Suspected("h1", []string{"h3"}, now)
	got := Failovers([]core.Event{{Kind: core.FailOver, Domain: "web1", Generation: 2, Time: now, Cause: cause}},
		"web1")
	if !dead || len(got) != 1 || got[0].Moments[0] != (Moment{LastHeartbeat, time.Unix(1000, 0)}) {
		t.Errorf("%q: got %+v, want one failover that starts with the last heartbeat", cause, got)
	}
}

func TestOutageBeginsWithTheTriggersSilence(t *testing.T) {
	older := core.Event{Kind: core.FailOver, Time: time.Unix(100, 0), Cause: "no heartbeat from h1 for 2s; suspected"}
	newer := older
	newer.Cause, newer.Trigger = "reworded", core.Trigger{Kind: core.TriggerSilence, Silence: 2 * time.Second}
	for _, e := range []core.Event{older, newer} {
		want := Failover{Cause: e.Cause}
		want.Add(LastHeartbeat, time.Unix(98, 0))
		want.Add(Decided, e.Time)
		if got := Failovers([]core.Event{e}, "")[0]; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
