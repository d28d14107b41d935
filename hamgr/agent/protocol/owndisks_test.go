package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHostBootsOnlyTheNewestDisks(t *testing.T) {
	for name, test := range map[string]struct {
		change    func(*core.Protection)
		ran, want bool
	}{
		"it has run":     {func(*core.Protection) {}, true, true},
		"it has not run": {func(*core.Protection) {}, false, false},
		"unflushed":      {func(o *core.Protection) { o.Unflushed.Host = "h2" }, false, true},
		"given back":     {func(o *core.Protection) { o.Refused = map[string]string{"h1": "it was down"} }, true, false},
		"no disks":       {func(o *core.Protection) { o.Disks = false }, true, false},
		"restart mode":   {func(o *core.Protection) { o.Disks, o.Mode = false, core.ModeRestart }, true, true},
		"a used spare":   {func(o *core.Protection) { o.Spare = core.Spare{Node: "h2", Ran: true} }, false, true},
		"a fresh spare":  {func(o *core.Protection) { o.Spare = core.Spare{Node: "h2"} }, true, false},
	} {
		var o core.Protection
		o.Primary, o.Former, o.Phase, o.Mode, o.Disks = "h2", "h1", core.Recovering, core.Buffer, true
		test.change(&o)
		if got := (&Primary{Node: "h2", Machine: ended{ran: test.ran}}).bootsOwnDisks(o); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
