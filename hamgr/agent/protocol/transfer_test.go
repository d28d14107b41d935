package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func stateWithTransfer(transfer core.Transfer) core.State {
	p := core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Phase: core.Off, Generation: 4}}
	p.Keeper, p.Transfer = "h2", transfer
	return core.State{Protections: map[string]core.Protection{"g1": p}}
}

func TestOnlyTheHostOfATransferIsAdmitted(t *testing.T) {
	s := stateWithTransfer(core.Transfer{Host: "h3"})
	for host, want := range map[string]Refusal{"h2": NotMine, "h3": Admitted} {
		if got := Admit(host, s, Replica{"g1", "u", 4}); got != want {
			t.Errorf("%s: got %v, want %v", host, got, want)
		}
	}
}

func TestGuestThatStartsDuringItsMoveIsCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		transfer core.Transfer
		cutOff   bool
	}{
		"a move":        {core.Transfer{Host: "h3", Move: true}, true},
		"a failed move": {core.Transfer{Host: "h3", Move: true, Problem: "full"}, false},
		"a copy":        {core.Transfer{Host: "h3"}, false},
	} {
		got := CareOf("h1", "g1", stateWithTransfer(c.transfer), Local{UUID: "u", Stray: true})
		if want := (Care{CutOff: c.cutOff, Tell: core.Started}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestGuestIsNotReconnectedDuringItsMove(t *testing.T) {
	for move, want := range map[bool]bool{true: false, false: true} {
		s := stateWithTransfer(core.Transfer{Host: "h3", Move: move})
		if got := CareOf("h1", "g1", s, Local{UUID: "u", CutOff: true}); got.Reconnect != want || got.CutOff {
			t.Errorf("move %t: got %+v, want a reconnection: %t", move, got, want)
		}
	}
}
