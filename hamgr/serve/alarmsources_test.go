package serve

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestAlarmsLearnOfWaitsLimitsAndShortages(t *testing.T) {
	_, h1 := newSite(t)
	s := h1.State().Clone()
	s.Index += 1000 // The daemon's own results are cached by this index.
	s.Nodes["h2"] = core.Node{Name: "h2"}
	var web, db core.Protection
	db.Domain, db.Primary, db.Phase = "db", "h2", core.Recovering
	web.Domain, web.Primary, web.Phase, web.After = "web", "h1", core.Off, []string{"db"}
	web.Autostart, web.Booted, web.Since = true, true, time.Now()
	s.Protections = map[string]core.Protection{"web": web, "db": db}

	if got := h1.alarms.Waits(s); got["web"].Code != core.WaitDependency {
		t.Errorf("got the waits %+v, want web to wait for db", got)
	}
	if got := h1.alarms.Limits(s); len(got) == 0 {
		t.Error("got no limits, want one for the failure of the only manager")
	}
	if got := h1.alarms.Shortages(s); len(got) > 0 {
		t.Errorf("got the shortages %+v, want none with two hosts", got)
	}
}
