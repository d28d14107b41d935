package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestDeprecatedSuperseded(t *testing.T) {
	for state, want := range map[core.CopyState]bool{
		"": false, core.CopyUnknown: false, core.CopyUpToDate: false, core.CopyInconsistent: true,
	} {
		c := Copy{DiskCopy: core.DiskCopy{State: state}, Domain: "web", UUID: "uuid"}
		if got := Superseded("a", c, core.State{}); got != want {
			t.Errorf("the only copy, in state %q: got %v, want %v", state, got, want)
		}
	}
}

func TestSupersededReadsTheDeprecatedFields(t *testing.T) {
	var p core.Protection
	p.UUID, p.DisksSince = "uuid", 5
	s := core.State{
		Protections: map[string]core.Protection{"web": p},
		Ended:       map[string]core.Ended{"db": {UUID: "uuid", Primary: "a"}},
	}
	for c, want := range map[*Copy]bool{
		{Domain: "web", Generation: 5}:                     true,
		{Domain: "web", Generation: 4}:                     false,
		{Domain: "web", Generation: 4, Have: HalfDisks}:    true,
		{Domain: "db", Generation: 4}:                      false,
		{Domain: "db", Generation: 4, Have: ReplicasDisks}: true,
	} {
		c.UUID = "uuid"
		if got := Superseded("a", *c, s); got != want {
			t.Errorf("%s, generation %d, kind %d: got %v, want %v", c.Domain, c.Generation, c.Have, got, want)
		}
	}
}
