package protocol

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestCareCommand(t *testing.T) {
	s := core.State{
		Protections: map[string]core.Protection{
			"lost": {Owner: core.Owner{Phase: core.Lost, Generation: 5}},
			"off":  {Owner: core.Owner{Phase: core.Off, Generation: 6}},
		},
		Ended: map[string]core.Ended{"ended": {Generation: 2}},
	}
	for _, c := range []struct {
		name       string
		kind       core.Kind
		generation uint64
		cause      string
	}{
		{"lost", core.CopyFound, 5, "started a second time"},
		{"lost", core.CopyGone, 5, "has stopped"},
		{"lost", core.HostBooted, 5, "h1 was shut down or lost power"},
		{"off", core.HostBooted, 6, "h1 has booted"},
		{"off", core.Started, 6, "it was started"},
		{"off", core.Unprotect, 6, "h1 has no definition"},
		{"ended", core.AutostartRestored, 2, ""},
	} {
		got := CareCommand("h1", c.name, s, c.kind)
		if got.Kind != c.kind || got.Generation != c.generation || !strings.Contains(got.Cause, c.cause) {
			t.Errorf("got %+v, want %+v", got, c)
		}
	}
}
