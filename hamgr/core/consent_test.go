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
