package programs

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// TestDuty checks what h1 does about a function of generation 4, for every state of its program.
func TestDuty(t *testing.T) {
	follows := func(e vnf.Event) program {
		return program{
			connected: true, known: true,
			Function: talk.Function{Generation: 8, Event: string(e), Error: "why", Whole: true, Serves: true},
		}
	}
	fresh := program{connected: true, known: true}
	crashed := program{known: true, absentFor: time.Millisecond}
	gone := program{known: true, absentFor: time.Minute}
	hamgrBegins := program{absentFor: time.Millisecond}
	main := core.Owner{Primary: "h1", Backup: "h2"}
	for _, c := range []struct {
		what  string
		phase core.Phase
		owner core.Owner
		more  core.Remarks
		x     program
		want  core.Kind
	}{
		{"it is copied", core.Syncing, main, core.Remarks{}, follows(vnf.Copied), core.Synced},
		{"the copy is under way", core.Syncing, main, core.Remarks{}, follows(vnf.Serving), ""},
		{"the backup does not take it", core.Syncing, main, core.Remarks{}, follows(vnf.Refused), core.GoSolo},
		{"an upgrade restarts it", core.Solo, main, core.Remarks{}, crashed, ""},
		{"it was uninstalled", core.Solo, main, core.Remarks{}, gone, core.MarkLost},
		{"it hangs, and nobody can stand in", core.Solo, main, core.Remarks{}, follows(vnf.Hangs), core.Trouble},

		{"all is well", core.Protected, main, core.Remarks{}, follows(vnf.Copied), ""},
		{"it crashed", core.Protected, main, core.Remarks{}, crashed, core.FailOver},
		{"it crashed, and is back without its state", core.Protected, main, core.Remarks{}, fresh, core.FailOver},
		{"it hangs", core.Protected, main, core.Remarks{}, follows(vnf.Hangs), core.FailOver},
		{"hamgr has just begun", core.Protected, main, core.Remarks{}, hamgrBegins, ""},
		{"the backup is lost", core.Protected, main, core.Remarks{}, follows(vnf.Lost), core.GoSolo},
		{"it is to move", core.Protected, main, core.Remarks{Moving: true}, follows(vnf.Copied), core.FailOver},
		{"the backup's program ends", core.Protected, core.Owner{Primary: "h2", Backup: "h1"}, core.Remarks{},
			crashed, core.GoSolo},

		{"it has taken over", core.Recovering, core.Owner{Primary: "h1"}, core.Remarks{Former: "h2"},
			follows(vnf.Serving), core.Restored},
		{"it may have a copy", core.Recovering, core.Owner{Primary: "h1"}, core.Remarks{Former: "h2"}, fresh, ""},
		{"its copy went with its program", core.Recovering, core.Owner{Primary: "h1"}, core.Remarks{Former: "h2"},
			follows(""), core.GiveBack},
		{"so did the other one", core.Recovering, core.Owner{Primary: "h1"}, core.Remarks{},
			follows(""), core.MarkLost},
		{"it begins anew", core.Recovering, core.Owner{Primary: "h1"}, core.Remarks{ColdStart: true}, fresh, ""},

		{"its host was only out of reach", core.Lost, core.Owner{Primary: "h1"}, core.Remarks{},
			follows(vnf.Serving), core.Restored},
		{"it has nothing, and the managers decide", core.Lost, core.Owner{Primary: "h1"}, core.Remarks{}, fresh, ""},
	} {
		p := core.Protection{
			Order: core.Order{Domain: "dhcp", UUID: UUID("dhcp"), Function: true}, Owner: c.owner, Remarks: c.more,
		}
		p.Phase, p.Generation = c.phase, 4
		h, got := duty("h1", core.State{Protections: map[string]core.Protection{"dhcp": p}}, "dhcp", c.x)
		if got.Kind != c.want || c.want != "" && got.Generation != 4 {
			t.Errorf("%s: %+v, want %q", c.what, got, c.want)
		}
		if c.phase != core.Lost && got.Kind != core.GiveBack && got.Kind != core.MarkLost &&
			(h.Generation != 8 || h.Master != (c.owner.Primary == "h1") || h.Empty != c.more.ColdStart ||
				h.Heir != (c.phase == core.Recovering && !h.Empty)) {
			t.Errorf("%s: the order is %+v", c.what, h)
		}
	}
}

// TestAfterwards checks that an unprotected function keeps serving on its last host, and on no other.
func TestAfterwards(t *testing.T) {
	ended := map[string]core.Ended{
		"dhcp": {UUID: UUID("dhcp"), Primary: "h1", Generation: 4},
		"web1": {UUID: "a guest's", Primary: "h1", Generation: 4},
	}
	for _, c := range []struct {
		node, name string
		want       talk.Host
	}{
		{"h1", "dhcp", talk.Host{Generation: 9, Master: true}},
		{"h2", "dhcp", talk.Host{Generation: 9}},
		{"h1", "web1", talk.Host{}},
		{"h1", "nat", talk.Host{}},
	} {
		if got, _ := duty(c.node, core.State{Ended: ended}, c.name, program{connected: true}); got != c.want {
			t.Errorf("%s on %s: %+v, want %+v", c.name, c.node, got, c.want)
		}
	}
}
