package testbed

import (
	"strings"
	"testing"
)

func TestDemoShowsEachEventOnce(t *testing.T) {
	alarm := func(kind, id, target, cause string) (a Alarm) {
		a.Event.Type = kind
		a.Event.Details = map[string]string{"monitor_event_id": id, "hostname": "h1", "target": target, "cause": cause}
		return a
	}
	down := alarm("down", "hamgr-2", "", "no heartbeat")
	received := []Alarm{alarm("protected", "hamgr-1", "h2", ""), down, down, alarm("protected", "hamgr-3", "h3", "")}

	var got string
	for _, a := range distinctAlarms(received) {
		got += strings.Join(strings.Fields(describeAlarm(a))[1:], " ") + "\n"
	}
	if want := "protected h1 -> h2\ndown h1: no heartbeat\nprotected h1 -> h3\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
