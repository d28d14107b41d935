package protocol

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestOneCopy: whatever libvirt has of a protected guest, one copy is heard, and the autostart that
// its user has chosen is not lost.
func TestOneCopy(t *testing.T) {
	on := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h2", Phase: core.Protected, Generation: 4}}
	noted, known, old := on, on, on
	noted.Autostart, known.Copies, old.NotStarted = true, []string{"h1"}, true
	ended := core.Ended{UUID: "u", Primary: "h2", Generation: 4}
	asked, gone, beside := ended, ended, ended
	asked.Autostart, gone.Gone, gone.Copies, beside.Copies = true, true, []string{"h1"}, []string{"h1", "h2"}
	off := ended
	off.ShutDown = time.Unix(1, 0)
	again, auto2 := off, off
	again.Again, auto2.Autostart = true, true
	kept := on
	kept.Former = "h1"
	alone, still := on, on
	alone.Phase, still.Phase, still.Suspended = core.Solo, core.Solo, true
	lost, told := on, on
	lost.Phase, told.Phase, told.Booted = core.Lost, core.Lost, true
	stray, auto := Local{UUID: "u", Stray: true}, Local{UUID: "u", Autostart: true}
	for _, c := range []struct {
		what, node string
		p          core.Protection
		e          core.Ended
		here       Local
		want       Care
	}{
		{"started elsewhere", "h1", on, ended, stray, Care{CutOff: true}},
		{"and it still runs", "h1", on, ended, Local{UUID: "u", Stray: true, CutOff: true}, Care{CutOff: true, Tell: core.CopyFound}},
		{"again, after a restart of hamgr", "h1", known, ended, stray, Care{CutOff: true}},
		{"it has ended", "h1", known, ended, Local{UUID: "u"}, Care{Tell: core.CopyGone}},
		{"and is no more defined", "h1", known, ended, Local{}, Care{Tell: core.CopyGone}},
		{"another guest of that name", "h1", on, ended, Local{UUID: "v", Stray: true, Autostart: true}, Care{}},
		{"kept until the guest runs elsewhere", "h1", kept, ended, Local{UUID: "u", Stray: true, Marked: true}, Care{}},
		{"started there since", "h1", kept, ended, stray, Care{CutOff: true}},
		{"a definition elsewhere", "h1", noted, ended, auto, Care{SwitchAutostart: true}},

		{"autostart at the primary", "h2", on, ended, auto, Care{Tell: core.AutostartNoted}},
		{"that the cluster remembers", "h2", noted, ended, auto, Care{SwitchAutostart: true}},
		{"and is off", "h2", noted, ended, Local{UUID: "u"}, Care{}},
		{"a copy that was protected", "h2", on, ended, Local{UUID: "u", CutOff: true}, Care{Reconnect: true}},
		{"a copy of a former time", "h2", old, ended, Local{UUID: "u", CutOff: true}, Care{}},

		{"suspended without a replica", "h2", alone, ended, Local{UUID: "u", Suspended: true}, Care{Tell: core.Suspended}},
		{"still suspended", "h2", still, ended, Local{UUID: "u", Suspended: true}, Care{}},
		{"it runs again", "h2", still, ended, Local{UUID: "u"}, Care{Tell: core.Resumed}},

		{"lost with its host, which is back", "h2", lost, ended, Local{UUID: "u", Booted: true}, Care{Tell: core.HostBooted}},
		{"which is known", "h2", told, ended, Local{UUID: "u", Booted: true}, Care{}},
		{"lost, and its host was up", "h2", lost, ended, Local{UUID: "u"}, Care{}},

		{"after the end", "h2", core.Protection{}, asked, Local{UUID: "u"}, Care{SwitchAutostart: true, Tell: core.AutostartRestored}},
		{"hamgr died in between", "h2", core.Protection{}, asked, auto, Care{Tell: core.AutostartRestored}},
		{"nothing is defined any more", "h2", core.Protection{}, asked, Local{}, Care{Tell: core.AutostartRestored}},
		{"shut down", "h2", core.Protection{}, off, Local{UUID: "u"}, Care{}},
		{"and started again", "h2", core.Protection{}, off, stray, Care{Tell: core.RunsAgain}},
		{"its autostart first", "h2", core.Protection{}, auto2, stray, Care{SwitchAutostart: true, Tell: core.AutostartRestored}},
		{"which is known", "h2", core.Protection{}, again, stray, Care{}},
		{"and shut down again", "h2", core.Protection{}, again, Local{UUID: "u"}, Care{Tell: core.EndedAgain}},
		{"and no more defined", "h2", core.Protection{}, again, Local{}, Care{Tell: core.EndedAgain}},
		{"another guest of its name", "h2", core.Protection{}, off, Local{UUID: "v", Stray: true}, Care{}},
		{"started elsewhere", "h1", core.Protection{}, off, stray, Care{}},
		{"an operator has ended the protection", "h2", core.Protection{}, ended, stray, Care{}},

		{"not the last owner", "h1", core.Protection{}, asked, Local{UUID: "u"}, Care{}},
		{"the user's own choice since", "h2", core.Protection{}, ended, auto, Care{}},
		{"a copy beside a guest that may run", "h1", core.Protection{}, beside, Local{UUID: "u", Stray: true, CutOff: true}, Care{}},
		{"cut off after the end, of which this host had not heard", "h1", core.Protection{}, ended, Local{UUID: "u", Stray: true, CutOff: true}, Care{Reconnect: true}},
		{"the last owner's", "h2", core.Protection{}, beside, Local{UUID: "u", Stray: true, CutOff: true}, Care{Reconnect: true}},
		{"a copy that is what is left", "h1", core.Protection{}, gone, Local{UUID: "u", Stray: true, CutOff: true}, Care{Reconnect: true}},
	} {
		s := core.State{Ended: map[string]core.Ended{"g1": c.e}}
		if c.p.Domain != "" {
			s.Protections = map[string]core.Protection{"g1": c.p}
		}
		if got := CareOf(c.node, "g1", s, c.here); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
}

func TestPrimaryReportsOnlyWhatMattersInAPhase(t *testing.T) {
	for name, c := range map[string]struct {
		phase     core.Phase
		suspended bool // as far as the cluster knows
		here      Local
		want      core.Kind
	}{
		"off":                          {phase: core.Off, here: Local{UUID: "u"}},
		"off, and undefined":           {phase: core.Off, want: core.Unprotect},
		"off, and started":             {phase: core.Off, here: Local{UUID: "u", Stray: true}, want: core.Started},
		"off, after a boot":            {phase: core.Off, here: Local{UUID: "u", Booted: true}, want: core.HostBooted},
		"lost, and undefined":          {phase: core.Lost},
		"running alone":                {phase: core.Solo, here: Local{UUID: "u", Stray: true, Booted: true}},
		"suspended during checkpoints": {phase: core.Protected, here: Local{UUID: "u", Suspended: true}},
		"resumed during checkpoints":   {phase: core.Protected, suspended: true, here: Local{UUID: "u"}},
	} {
		p := core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Phase: c.phase}}
		p.Suspended = c.suspended
		s := core.State{Protections: map[string]core.Protection{"g1": p}}
		if got := CareOf("h1", "g1", s, c.here).Tell; got != c.want {
			t.Errorf("%s: got the report %q, want %q", name, got, c.want)
		}
	}
}

func TestKnownCopyIsNotReportedAgain(t *testing.T) {
	p := core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h2", Phase: core.Protected}}
	p.Copies = []string{"h1"}
	s := core.State{Protections: map[string]core.Protection{"g1": p}}
	got := CareOf("h1", "g1", s, Local{UUID: "u", Stray: true, CutOff: true, Marked: true})
	if want := (Care{CutOff: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
