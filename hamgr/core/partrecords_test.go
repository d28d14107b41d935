package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	cable     = Part{Kind: NetworkPart, Name: "br0", Device: "eth1"}
	ssd       = Part{Kind: StoragePart, Name: "/srv", Device: "/dev/sda1", Pools: []string{""}}
	nas       = Part{Kind: StoragePart, Name: "/mnt/nas", Shared: true}
	stateDisk = Part{Kind: StatePart, Name: "/var/lib/hamgr"}
)

// reports has hosts report the health of a part. Only the primary of g1 lists that guest.
func reports(part Part, health Health, hosts ...string) edit {
	return func(s *situation) {
		for _, host := range hosts {
			report := part
			report.Health = health
			if host == s.Protections["g1"].Primary {
				report.Guests = []string{"g1"}
			}
			applies(report.Report(host))(s)
		}
	}
}

func fails(part Part, hosts ...string) edit { return reports(part, HealthFailed, hosts...) }
func works(part Part, hosts ...string) edit { return reports(part, HealthOK, hosts...) }
func passes(d time.Duration) edit           { return func(s *situation) { s.Now = s.Now.Add(d) } }

// applies applies a command about g1 or a host at the current time.
func applies(c Command) edit {
	return func(s *situation) {
		c.Domain, c.Generation, c.Time = "g1", s.Protections["g1"].Generation, s.Now
		if err := Apply(&s.State, s.Index+1, c); err != nil {
			panic(err)
		}
	}
}

func removes(part Part, host string) edit {
	return applies(Command{Kind: PartRemoved, Node: &Node{Name: host}, Part: &part})
}

func undrains(host string) edit { return applies(Command{Kind: Undrain, Node: &Node{Name: host}}) }

func TestOnlyFaultsOfPartsAreEvents(t *testing.T) {
	s := situationAfter(t, func(s *situation) { s.Events = nil },
		reports(ssd, HealthUnknown, "h1"), works(ssd, "h1"), works(cable, "h1"), removes(cable, "h1"), removes(nas, "h1"),
		reports(ssd, HealthStalled, "h1"), fails(ssd, "h1"), fails(ssd, "h1"), reports(ssd, HealthUnknown, "h1"),
		works(ssd, "h1"), reports(ssd, HealthFull, "h1"), removes(ssd, "h1"))

	var got []Kind
	for _, e := range s.Events {
		got = append(got, e.Kind)
	}
	if want := []Kind{PartFaulty, PartFaulty, PartHealthy, PartFaulty, PartRemoved}; !slices.Equal(got, want) {
		t.Errorf("got the events %v, want %v", got, want)
	}
	if left := s.Parts["h1"]; len(left) > 0 {
		t.Errorf("got the parts %v after their removal, want none", left)
	}
}

func TestUnknownHealthDoesNotEndAFault(t *testing.T) {
	s := situationAfter(t, fails(ssd, "h1"), passes(time.Minute), reports(ssd, HealthUnknown, "h1"))
	if got := s.Parts["h1"][0]; got.Health != HealthFailed || s.Now.Sub(got.Since) != time.Minute || got.Relapses != 0 {
		t.Errorf("got %+v, want the failure that began a minute ago", got)
	}
}

func TestReportsAboutPartsAreForgotten(t *testing.T) {
	register := func(runID string) Command {
		return Command{Kind: RegisterNode, Node: &Node{Name: "h3", ID: "h3", Addr: "h3", RunID: runID}}
	}
	for name, c := range map[string]struct {
		Command
		want int
	}{
		"restart":   {register(NewRunID("again")), 2},
		"removal":   {Command{Kind: RemoveNode, Node: &Node{Name: "h3"}}, 1},
		"downgrade": {register("older/8"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := situationAfter(t, fails(cable, "h2", "h3"))
			before := s.State
			applies(c.Command)(&s)
			if len(s.Parts) != c.want || len(before.Parts) != 2 {
				t.Errorf("got reports of %d hosts, and %d in the earlier state; want %d and 2", len(s.Parts), len(before.Parts), c.want)
			}
		})
	}
}

func TestBadReportsAboutParts(t *testing.T) {
	s := situationAfter(t, works(cable, "h1"))
	for i := range partsKept {
		s.Parts["h2"] = append(s.Parts["h2"], PartRecord{Part: Part{Kind: StoragePart, Name: fmt.Sprintf("/dev/%04d", i)}})
	}
	for name, c := range map[string]struct {
		Command
		want error
	}{
		"no host":      {Command{Kind: PartFaulty, Part: &cable}, ErrBadCommand},
		"no part":      {Command{Kind: PartFaulty, Node: &Node{Name: "h1"}}, ErrBadCommand},
		"no name":      {Part{Kind: StoragePart}.Report("h1"), ErrBadCommand},
		"unknown host": {cable.Report("h9"), ErrUnknownNode},
		"too many":     {cable.Report("h2"), ErrBadCommand},
	} {
		if got := Apply(&s.State, s.Index+1, c.Command); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}

	const escape = "a\x1b[2J"
	if got := (Part{Name: escape, Device: escape, Cause: escape}).Report("h1").Sanitised(); strings.Contains(fmt.Sprint(*got.Part), "\x1b") {
		t.Errorf("got the part %#v, want no control characters", *got.Part)
	}
}

func TestUnknownHealthReplacesAHealthyReport(t *testing.T) {
	s := situationAfter(t, works(ssd, "h1"), reports(ssd, HealthUnknown, "h1"))
	if got := s.Parts["h1"][0]; got.Health != HealthUnknown || len(got.Disrupted) > 0 {
		t.Errorf("got %+v, want an unknown part that has disrupted no guest", got)
	}
}

func TestUnknownHealthUpdatesTheUsersOfAFailedPart(t *testing.T) {
	unused := ssd
	unused.Health = HealthUnknown
	s := situationAfter(t, fails(ssd, "h1"), applies(unused.Report("h1")))
	if got := s.Parts["h1"][0]; len(got.Guests) > 0 || !got.Recovered.IsZero() {
		t.Errorf("got %+v, want no guests and no recovery", got)
	}
}

func TestClonedPartsShareNothing(t *testing.T) {
	part := Part{Pools: []string{"fast"}, Guests: []string{"g1"}, Replicas: []string{"g2"}}
	original := map[string][]PartRecord{"h1": {{Part: part, Disrupted: []string{"g3"}}}}
	want := fmt.Sprint(original)

	r := &cloneParts(original)["h1"][0]
	r.Name, r.Pools[0], r.Guests[0], r.Replicas[0], r.Disrupted[0] = "x", "x", "x", "x", "x"
	if got := fmt.Sprint(original); got != want {
		t.Errorf("got %s after a change to the clone, want %s", got, want)
	}
}
