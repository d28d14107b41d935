package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestLeftoverDuty(t *testing.T) {
	on := func(primary string) core.Protection {
		return core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: primary}}
	}
	s := core.State{
		Protections: map[string]core.Protection{"here": on("h1"), "moved": on("h2")},
		Ended:       map[string]core.Ended{"released": {UUID: "u", Primary: "h1"}, "here": {UUID: "u", Primary: "h2"}},
	}
	blocked := LeftCopy{UUID: "u", Blocked: true}
	for _, c := range []struct {
		name  string
		found LeftCopy
		want  Duty
	}{
		{"released", blocked, Release},
		{"moved", blocked, Fence},
		{"here", blocked, Stop},
		{"unknown", blocked, Stop},
		{"unknown", LeftCopy{Blocked: true}, Stop},
		{"moved", LeftCopy{UUID: "u"}, Stop},
		{"moved", LeftCopy{UUID: "other", Blocked: true}, Stop},
		{"moved", LeftCopy{UUID: "u", Blocked: true, HasJob: true}, Stop},
	} {
		if got := LeftoverDuty("h1", c.name, s, c.found); got != c.want {
			t.Errorf("%s, %+v: got duty %d, want %d", c.name, c.found, got, c.want)
		}
	}
}
