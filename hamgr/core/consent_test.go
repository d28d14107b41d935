package core

import (
	"reflect"
	"testing"
)

func TestHarmBeyondConsent(t *testing.T) {
	all := Harm{Sync: true, NoReplica: true, Reboot: true}
	for accepted, want := range map[Harm]Harm{
		{}:                all,
		{Sync: true}:      {NoReplica: true, Reboot: true},
		{NoReplica: true}: {Reboot: true},
		{Reboot: true}:    {Sync: true, NoReplica: true},
	} {
		if got := all.Beyond(accepted); got != want {
			t.Errorf("%+v: got %+v, want %+v", accepted, got, want)
		}
	}
}

func TestConsentAddsUp(t *testing.T) {
	first := Consent{All: Harm{Sync: true}, Guests: map[string]Harm{"a": {Reboot: true}}}
	both := first.With(Consent{Guests: map[string]Harm{"a": {NoReplica: true}, "b": {Reboot: true}}})
	for guest, want := range map[string]Harm{
		"a": {Sync: true, NoReplica: true, Reboot: true}, "b": {Sync: true, Reboot: true}, "c": {Sync: true},
	} {
		if got := both.For(guest); got != want {
			t.Errorf("%s: got %+v, want %+v", guest, got, want)
		}
	}
	if len(first.Guests) != 1 {
		t.Errorf("got %+v, want the first consent unchanged", first)
	}
}

func TestConsentCoversOnlyWhatAPlanAnnounces(t *testing.T) {
	got := ConsentTo([]GuestPlan{
		{Domain: "moves"}, {Domain: "reboots", Reboot: "device"}, {Domain: "alone", NoReplica: "two hosts"},
		{Domain: "stays", NoReplica: "it is solo", Stays: "no host"},
	})
	want := Consent{Guests: map[string]Harm{
		"moves": {Sync: true}, "reboots": {Sync: true, Reboot: true}, "alone": {Sync: true, NoReplica: true}, "stays": {Sync: true},
	}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestHarmAddsUp(t *testing.T) {
	for _, harm := range []Harm{{}, {Sync: true}, {NoReplica: true}, {Reboot: true}} {
		wantEqual(t, "with no harm", harm.With(Harm{}), harm)
		wantEqual(t, "added to no harm", Harm{}.With(harm), harm)
		wantEqual(t, "beyond no consent", harm.Beyond(Harm{}), harm)
	}
}

func TestSumOfConsentsKeepsAllGuests(t *testing.T) {
	a, b := map[string]Harm{"a": {Reboot: true}}, map[string]Harm{"b": {Sync: true}}
	for _, c := range []struct{ first, second, want map[string]Harm }{
		{nil, nil, nil}, {a, nil, a}, {nil, b, b}, {a, b, map[string]Harm{"a": a["a"], "b": b["b"]}},
	} {
		if got := (Consent{Guests: c.first}).With(Consent{Guests: c.second}).Guests; !reflect.DeepEqual(got, c.want) {
			t.Errorf("got %#v, want %#v", got, c.want)
		}
	}
}

func TestWhatLiftsTheLimitsOfADrain(t *testing.T) {
	for name, c := range map[string]struct {
		edit    edit
		limited bool
	}{
		"nothing":                {isDrained("h2"), true},
		"the host shuts down":    {editNode("h2", func(n *Node) { n.Stopping = true }), false},
		"the host is reported":   {isFailing("h2"), false},
		"the host is failing":    {editNode("h2", func(n *Node) { n.Failing = true }), false},
		"the primary is failing": {isFailing("h1"), false},
	} {
		s := situationAfter(t, accepts("h2", onlySync), c.edit)
		_, limited := s.acceptedFor(s.Protections["g1"], "h2")
		wantEqual(t, name, limited, c.limited)
	}
}
