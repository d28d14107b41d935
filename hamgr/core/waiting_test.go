package core

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// viewWithout sees all hosts alive except some, which have been silent for a time.
func viewWithout(silence time.Duration, dead ...string) View {
	return View{
		Self:  "h3",
		Alive: slices.DeleteFunc([]string{"h1", "h2", "h3"}, func(n string) bool { return slices.Contains(dead, n) }),
		Dead:  func(n string) (bool, string) { return slices.Contains(dead, n), "no heartbeat" },
		HostSilence: func(n string) time.Duration {
			if slices.Contains(dead, n) {
				return silence
			}
			return 0
		},
	}
}

func TestWaits(t *testing.T) {
	c := newBusyCluster(t, NewRunID("run"))
	c.protect(Order{Domain: "web", Mode: ModeRestart, Disks: true, After: []string{"db"}})
	if got := Waits(c.State, viewWithout(0)); len(got) > 0 {
		t.Errorf("all hosts alive: got %v, want no waits", got)
	}
	if got := Waits(c.State, viewWithout(time.Minute, "h1")); len(got) != 1 || got["web"].For != "db" {
		t.Errorf("the primary is dead: got %v, want web to wait for db", got)
	}
	if got := Waits(c.State, viewWithout(DefaultAfterLimit, "h1")); len(got) > 0 {
		t.Errorf("the limit has passed: got %v, want no waits", got)
	}
	if got := Waits(c.State, viewWithout(time.Minute, "h1", "h2")); !strings.Contains(got["db"].Why, "h1 or h2") {
		t.Errorf("both hosts are dead: got %v, want db to wait for one of them", got)
	}
}
