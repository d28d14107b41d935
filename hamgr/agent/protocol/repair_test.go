package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRepairOfAnExistingDefinition(t *testing.T) {
	for _, c := range []struct {
		found Takeover
		want  Repair
	}{
		{Takeover{Unedited: true, Described: true, FormerImages: true}, RepairAll},
		{Takeover{Unedited: true, FormerImages: true}, RepairDisks},
		{Takeover{Described: true, FormerImages: true}, RepairDisks},
		{Takeover{Described: true}, RepairNothing},
		{Takeover{Unedited: true, Described: true, UsesCopy: true}, RepairNothing},
		{Takeover{Unedited: true, Described: true, SeenOnCopy: true}, RepairNothing},
		{Takeover{Unfinished: true, UsesCopy: true}, RepairDisks},
		{Takeover{Unfinished: true, UsesCopy: true, SeenOnCopy: true}, RepairNothing},
		{Takeover{Unfinished: true}, RepairNothing},
		{Takeover{UsesCopy: true}, RepairNothing},
	} {
		c.found.Defined = true
		if got := RepairOf(core.Protection{}, c.found); got != c.want {
			t.Errorf("%+v: got repair %d, want %d", c.found, got, c.want)
		}
	}
}

func TestRepairOfAMissingDefinition(t *testing.T) {
	for _, c := range []struct {
		phase     core.Phase
		described bool
		want      Repair
	}{
		{core.Lost, true, RepairAll},
		{core.Recovering, true, RepairAll},
		{core.Lost, false, RepairNothing},
		{core.Off, true, RepairNothing},
	} {
		var p core.Protection
		p.Phase = c.phase
		if got := RepairOf(p, Takeover{Described: c.described}); got != c.want {
			t.Errorf("%+v: got repair %d, want %d", c, got, c.want)
		}
	}
}
