package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func diskReportState() core.State {
	on := func(primary string, phase core.Phase) core.Protection {
		return core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: primary, Phase: phase, Generation: 5}}
	}
	warned := on("h1", core.Solo)
	warned.OlderDisks, warned.DisksSince = "older", 5
	return core.State{
		Protections: map[string]core.Protection{
			"here": on("h1", core.Solo), "there": on("h2", core.Solo), "arriving": on("h1", core.Recovering), "warned": warned,
		},
		Ended: map[string]core.Ended{
			"ended here":   {UUID: "u", Primary: "h1", Generation: 2},
			"ended there":  {UUID: "u", Primary: "h2", Generation: 2},
			"warned here":  {UUID: "u", Primary: "h2", Generation: 2, OlderOn: "h1", OlderDisks: "older", DisksSince: 3},
			"warned there": {UUID: "u", Primary: "h1", Generation: 2, OlderOn: "h2", OlderDisks: "older"},
		},
	}
}

func TestChecksDisks(t *testing.T) {
	for _, c := range []struct {
		name, uuid   string
		active, want bool
	}{
		{"here", "u", false, true},
		{"here", "other", true, false},
		{"there", "u", true, false},
		{"arriving", "u", true, false},
		{"unknown", "u", true, false},
		{"ended here", "other", false, true},
		{"ended here", "", false, false},
		{"ended there", "u", false, false},
		{"ended there", "u", true, true},
		{"warned here", "", false, true},
	} {
		if got := ChecksDisks("h1", c.name, diskReportState(), c.uuid, c.active); got != c.want {
			t.Errorf("%+v: got %v, want %v", c, got, c.want)
		}
	}
}

func TestDiskReport(t *testing.T) {
	type report struct {
		kind        core.Kind
		generation  uint64
		leavesNewer bool
	}
	rolledBack := DiskFinding{Warning: "older", RunsOlder: true}
	for _, c := range []struct {
		name  string
		found DiskFinding
		want  report
	}{
		{"here", DiskFinding{}, report{}},
		{"here", DiskFinding{Warning: "older"}, report{core.DisksOlder, 5, false}},
		{"here", rolledBack, report{core.DisksOlder, 5, true}},
		{"here", DiskFinding{Replaced: true}, report{core.DisksNewest, 5, true}},
		{"warned", rolledBack, report{}},
		{"warned", DiskFinding{}, report{core.DisksNewest, 5, false}},
		{"ended here", rolledBack, report{core.DisksOlder, 2, true}},
		{"warned here", rolledBack, report{}},
		{"warned here", DiskFinding{}, report{core.DisksNewest, 2, false}},
		{"warned there", DiskFinding{}, report{}},
		{"warned there", DiskFinding{Warning: "other"}, report{core.DisksOlder, 2, false}},
	} {
		var got report
		if command, needed := DiskReport("h1", c.name, diskReportState(), c.found); needed {
			got = report{command.Kind, command.Generation, command.LeavesNewer}
		}
		if got != c.want {
			t.Errorf("%s, %+v: got %+v, want %+v", c.name, c.found, got, c.want)
		}
	}
}

func TestReportOfAMissingImage(t *testing.T) {
	for name, c := range map[string]struct {
		phase               core.Phase
		runID, known, found string
		want                string
		needed              bool
	}{
		"it is gone":      {core.Off, core.NewRunID("x"), "", "/a", "/a", true},
		"that is known":   {core.Off, core.NewRunID("x"), "/a", "/a", "/a", false},
		"it is back":      {core.Off, core.NewRunID("x"), "/a", "", "", true},
		"the guest runs":  {core.Solo, core.NewRunID("x"), "", "/a", "", false},
		"a host is older": {core.Off, "x/14", "", "/a", "", false},
	} {
		var p core.Protection
		p.UUID, p.Phase, p.MissingImage = "u", c.phase, c.known
		s := core.State{Nodes: map[string]core.Node{"h2": {RunID: c.runID}}, Protections: map[string]core.Protection{"g": p}}
		if got, needed := DiskReport("h1", "g", s, DiskFinding{Missing: c.found}); got.MissingImage != c.want || needed != c.needed {
			t.Errorf("%s: got %q and needed = %t, want %q and %t", name, got.MissingImage, needed, c.want, c.needed)
		}
	}
}

func TestReportOfAnEdit(t *testing.T) {
	for name, c := range map[string]struct {
		level14, copying, known, found bool
		want                           bool
	}{
		"an edit":           {found: true, want: true},
		"that is known":     {known: true, found: true, want: true},
		"it was undone":     {known: true},
		"its copy is noted": {copying: true, known: true, want: true},
		"another copy":      {copying: true},
		"a host is older":   {level14: true, found: true},
	} {
		var p core.Protection
		p.UUID, p.Phase, p.Edited = "u", core.Off, c.known
		if c.copying {
			p.Transfer.Host = "h2"
		}
		s := core.State{Protections: map[string]core.Protection{"g": p}}
		if c.level14 {
			s.Nodes = map[string]core.Node{"h2": {RunID: "x/14"}}
		}
		if got, needed := DiskReport("h1", "g", s, DiskFinding{Edited: c.found}); got.Edited != c.want || needed != (c.want != c.known) {
			t.Errorf("%s: got edited = %t and needed = %t, want edited = %t", name, got.Edited, needed, c.want)
		}
	}
}
