package core

import (
	"strings"
	"testing"
	"time"
)

func TestWhenAReplicaMustGo(t *testing.T) {
	for _, c := range []struct {
		name     string
		edits    []edit
		want     string
		reserves bool
	}{
		{name: "nothing is drained"},
		{name: "its host is drained", edits: []edit{isDrained("h2")}, want: "h2 is drained", reserves: true},
		{name: "no other host takes it", edits: []edit{isDrained("h2"), withUnfitH3}},
		{name: "the guest is about to need it", edits: []edit{isDrained("h2"), isLeaving("h1")}},
		{name: "its host shuts down", edits: []edit{isLeaving("h2")}, want: "h2 is shutting down"},
		{
			name: "its host shuts down with consent", edits: []edit{isLeaving("h2"), accepts("h2", onlySync)},
			want: "h2 is shutting down", reserves: true,
		},
		{name: "its host shuts down without consent", edits: []edit{isLeaving("h2"), accepts("h2", Harm{})}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, p := deciderAfter(t, c.edits...)
			wantEqual(t, "the cause", d.replicaMustGo(p), c.want)
			wantEqual(t, "reserved", d.placement.reserved["g1"], c.reserves)
		})
	}
}

func TestInspectorReservesNothing(t *testing.T) {
	s := situationAfter(t, otherGuest("g1", "h1", "", Solo))
	d := newInspector(s.State, s.View)
	wantEqual(t, "the decision", describeDecision(d.maintain(s.Protections["g1"])), "assign-backup h2")
	wantEqual(t, "the replicas on h2", d.placement.replicas["h2"], 0)
}

func TestNextStepOfAGuestThatIsOff(t *testing.T) {
	const start = "; run hamgr start g1 to start it"
	for want, change := range map[string]func(*Protection){
		"nothing to do: it is off, and will be protected when it starts" + start: func(*Protection) {},
		"it needs attention: it is off, and vda is full" + start:                 func(p *Protection) { p.Degraded = "vda is full" },
		"it needs attention: it is off, because br0 is missing; fix the cause, then run hamgr start g1": func(p *Protection) {
			p.Refused, p.RefusedAt = map[string]string{p.Primary: "br0 is missing"}, p.Since
		},
	} {
		s := healthySituation(t, editG1(change), editG1(func(p *Protection) {
			p.Phase, p.Backup, p.Spare = Off, "", Spare{Node: "h2", Complete: true}
		}))
		if e, err := Explain(s.State, s.View, "g1"); err != nil || e.Next != want {
			t.Errorf("got %q and %v, want %q", e.Next, err, want)
		}
	}
}

func TestNextStepNamesEachFaultOnce(t *testing.T) {
	isOff := func(p *Protection) { p.Phase, p.Backup, p.Spare = Off, "", Spare{Node: "h2", Complete: true} }
	for name, change := range map[string]func(*Protection){
		"a seed":          func(p *Protection) { p.Seed = SeedState{Host: "h3", Problem: "no space"} },
		"a missing image": func(p *Protection) { isOff(p); p.MissingImage, p.OlderDisks = "/a", "no space" },
	} {
		s := healthySituation(t, isDrained("h2"), editG1(change), editG1(func(p *Protection) { p.Mismatch = "vda differs" }))
		e, _ := Explain(s.State, s.View, "g1")
		if strings.Count(e.Next, "no space") != 1 || strings.Count(e.Next, "vda differs") != 1 {
			t.Errorf("%s: got %q", name, e.Next)
		}
	}
	wantNext(t, "only a missing image", "it needs attention: it is off, and its image /a is missing",
		editG1(isOff), editG1(func(p *Protection) { p.MissingImage = "/a" }))
}

func TestNextStepWithConcerns(t *testing.T) {
	const attention = "it needs attention: it is protected"
	concerns := []Concern{{"vda is full", "add space"}, {"no quorum", ""}, {"no quorum", "start h3"}}
	for want, change := range map[string]func(*Protection){
		attention + ", but vda is full; add space; also, no quorum":                func(*Protection) {},
		attention + ", and suspended, but vda is full; add space; also, no quorum": func(p *Protection) { p.Suspended = true },
		attention + ", but vda is full; also, no quorum":                           func(p *Protection) { p.Degraded = "vda is full" },
		attention + ", but a stop has been pending since 1970-01-01T00:00:01Z; also, vda is full; add space; also, no quorum": func(p *Protection) {
			p.Power.Time = time.Unix(1, 0)
		},
		"h1 is handing it over to h2": func(p *Protection) { p.Moving = true },
		"it needs attention: it is off, and will be protected when it starts; run hamgr start g1 to start it": func(p *Protection) {
			p.Phase, p.Backup, p.Spare = Off, "", Spare{Node: "h2", Complete: true}
		},
	} {
		s := healthySituation(t, editG1(change))
		e, _ := Explain(s.State, s.View, "g1")
		wantEqual(t, "with concerns", e.NextWith(concerns), want)
		wantEqual(t, "without any", e.NextWith(nil), e.Next)
	}
}

func TestNextStepOfAGuestThatCannotFailOver(t *testing.T) {
	wantNext(t, "suspended", "it is suspended and has no replica, so a failure of h1 would stop it",
		editG1(func(p *Protection) { p.Phase, p.Backup, p.Suspended = Solo, "", true }))
	wantNext(t, "paused replication", "so a failure of h1 would stop it; run hamgr protect g1 to resume replication",
		func(s *situation) {
			editG1(func(p *Protection) { p.Phase, p.Backup, p.Alone = Solo, "", s.Now.Add(time.Hour) })(s)
		})
}
