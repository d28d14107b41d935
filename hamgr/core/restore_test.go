package core

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// sees returns a host's report about g1: whether a copy runs there and can send, and the host's note.
func sees(node, copy string, generation uint64, primary, backup string) GuestReport {
	return GuestReport{Node: node, Domain: "g1", Running: copy != "", Marked: copy == "held",
		Note: Note{UUID: "u", Generation: generation, Primary: primary, Backup: backup}}
}

func savedState() State {
	return State{Index: 40, GenerationFloor: 3, Nodes: map[string]Node{"h1": {Name: "h1"}, "h2": {Name: "h2"}, "h3": {Name: "h3"}},
		Protections: map[string]Protection{"g1": {Order: Order{Domain: "g1", UUID: "u", Pinned: "h2", Mode: Buffer, Epoch: DefaultEpoch, Memory: 5, OnLoss: OnLossRestart}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: Protected, Generation: 7}, Remarks: Remarks{OutputFenced: true}}},
		Definitions: map[string]string{"g1": "<domain/>"}}
}

func TestRecall(t *testing.T) {
	for name, c := range map[string]struct {
		seen []GuestReport
		at   string // the expected host, unless the guest is skipped
		why  string
	}{
		"nobody has it":                      {nil, "", "is not running"},
		"its end is known":                   {[]GuestReport{sees("h1", "", 7, "h1", "h2")}, "", "is not running"},
		"another of that name":               {[]GuestReport{{Node: "h1", Domain: "g1", Running: true, Note: Note{UUID: "v"}}}, "", "is not running"},
		"it speaks":                          {[]GuestReport{sees("h3", "speaks", 0, "", "")}, "h3", ""},
		"it speaks, and was elsewhere":       {[]GuestReport{sees("h3", "speaks", 0, "", ""), sees("h2", "", 9, "h2", "")}, "h3", ""},
		"held, and the backup says so":       {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h2", "", 7, "h1", "h2")}, "h1", ""},
		"held, and the backup is silent":     {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h3", "", 0, "", "")}, "", "its backup host h2 cannot confirm"},
		"held, the backup knows the last":    {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h2", "", 5, "h1", "h2")}, "", "its backup host h2 cannot confirm"},
		"held, and the backup had it":        {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h2", "", 8, "h2", "")}, "", "h2 took it over from h1"},
		"held, the backup took it over":      {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h2", "held", 8, "h2", "")}, "h2", ""},
		"it went on from there":              {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h2", "held", 10, "h2", "h3"), sees("h3", "", 10, "h2", "h3")}, "h2", ""},
		"and further":                        {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h3", "", 11, "h3", "")}, "", "h3 took it over from h1"},
		"alone by the cluster's word":        {[]GuestReport{sees("h1", "held", 8, "h1", "")}, "h1", ""},
		"held by who knows whom":             {[]GuestReport{sees("h1", "held", 0, "", "")}, "", "may not be the current one"},
		"a copy at the backup of all places": {[]GuestReport{sees("h1", "held", 7, "h1", "h2"), sees("h2", "held", 7, "h1", "h2")}, "", "running on h1 and h2"},
		"two speak":                          {[]GuestReport{sees("h1", "speaks", 8, "h1", ""), sees("h2", "speaks", 0, "", "")}, "", "running on h1 and h2"},
		"one speaks beside a later one":      {[]GuestReport{sees("h1", "speaks", 0, "", ""), sees("h2", "held", 8, "h2", "")}, "", "running on h1 and h2"},
	} {
		t.Run(name, func(t *testing.T) {
			now := State{Index: 3, GenerationFloor: 1, Nodes: savedState().Nodes}
			cmd, left := PlanRestore(savedState(), now, c.seen)
			if !strings.Contains(left["g1"], c.why) || (left["g1"] == "") != (c.at != "") {
				t.Fatalf("got the skipped guests %v, want the reason %q", left, c.why)
			}
			cmd.Time = time.Unix(9, 0)
			if err := Apply(&now, 4, cmd); err != nil {
				t.Fatal(err)
			}
			p, back := now.Protections["g1"]
			if back != (c.at != "") || now.GenerationFloor != GenerationGap || now.RestoredIndex != 4 || now.OwnersIndex != 4 {
				t.Fatalf("got %+v, want a state restored at index 4, with g1 on %q", now, c.at)
			}
			if back && (p.Primary != c.at || p.Phase != Solo || p.Generation != GenerationGap || p.OutputFenced || p.Backup != "" || p.Memory != 5 ||
				p.Pinned == c.at || now.Definitions["g1"] == "" || !p.Since.Equal(cmd.Time)) {
				t.Errorf("got %+v, want g1 restored on %s with its options and definition", p, c.at)
			}
		})
	}
}

// TestNumbersDoNotGoBack checks that generations never decrease, wherever the highest one is recorded.
func TestNumbersDoNotGoBack(t *testing.T) {
	for name, c := range map[string]struct {
		saved, now State
		seen       []GuestReport
	}{
		"the saved state":        {State{Protections: map[string]Protection{"g1": {Order: Order{Domain: "g1"}, Owner: Owner{Generation: GenerationGap}}}}, State{}, nil},
		"what had ended in it":   {State{GenerationFloor: GenerationGap}, State{}, nil},
		"what has ended since":   {State{}, State{GenerationFloor: GenerationGap}, nil},
		"a host, of whichever":   {State{}, State{}, []GuestReport{{Domain: "g9", Note: Note{Generation: GenerationGap}}}},
		"a host with much to do": {State{}, State{}, []GuestReport{{Domain: "g9", Note: Note{Generation: 2*GenerationGap - 1}}}},
	} {
		if cmd, _ := PlanRestore(c.saved, c.now, c.seen); cmd.RestorePlan.Generation != 2*GenerationGap {
			t.Errorf("%s: got generation %d, want %d", name, cmd.RestorePlan.Generation, 2*GenerationGap)
		}
	}
}

// TestReinstateIsRefused checks that a rejected restore changes nothing.
func TestReinstateIsRefused(t *testing.T) {
	protected := State{Nodes: savedState().Nodes, Protections: map[string]Protection{"g9": {Order: Order{Domain: "g9"}}}}
	good, _ := PlanRestore(savedState(), State{}, []GuestReport{sees("h1", "speaks", 0, "", "")})
	for name, c := range map[string]struct {
		state  State
		change func(*Command)
		want   error
	}{
		"a cluster that protects":      {protected, func(*Command) {}, ErrAlreadyProtected},
		"a protection meanwhile":       {State{Nodes: savedState().Nodes, GenerationFloor: 2}, func(*Command) {}, ErrStaleGeneration},
		"a host that is not there":     {State{}, func(*Command) {}, ErrUnknownNode},
		"nothing":                      {State{}, func(c *Command) { c.RestorePlan = nil }, ErrBadCommand},
		"a generation that is in use":  {State{GenerationFloor: GenerationGap}, func(c *Command) { c.Generation = GenerationGap }, ErrBadCommand},
		"no definition":                {State{Nodes: savedState().Nodes}, func(c *Command) { c.RestorePlan.Definitions = nil }, ErrBadCommand},
		"one guest twice":              {State{Nodes: savedState().Nodes}, func(c *Command) { r := c.RestorePlan; r.Protections = append(r.Protections, r.Protections[0]) }, ErrAlreadyProtected},
		"an order that makes no sense": {State{Nodes: savedState().Nodes}, func(c *Command) { c.RestorePlan.Protections[0].Mode = "x" }, ErrBadCommand},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := good
			r := *good.RestorePlan
			r.Protections = append([]Protection(nil), r.Protections...)
			cmd.RestorePlan = &r
			c.change(&cmd)
			before := c.state
			if err := Apply(&c.state, 1, cmd); !errors.Is(err, c.want) || !Refused(err) {
				t.Errorf("got %v, want the refusal %v", err, c.want)
			}
			if len(c.state.Protections) != len(before.Protections) || c.state.GenerationFloor != before.GenerationFloor || len(c.state.Events) > 0 {
				t.Errorf("got %+v, want the state unchanged", c.state)
			}
		})
	}
}

func TestRestoreKeepsThePreferredHostOfACancelledMove(t *testing.T) {
	saved, now := savedState(), State{Nodes: savedState().Nodes}
	p := saved.Protections["g1"]
	p.Home, p.KeptHome = "h1", "h3"
	saved.Protections["g1"] = p

	cmd, _ := PlanRestore(saved, now, []GuestReport{sees("h1", "speaks", 0, "", "")})
	check.Must(t, Apply(&now, 1, cmd))
	wantEqual(t, "the preferred host", now.Protections["g1"].HomeHost(), "h3")
}
