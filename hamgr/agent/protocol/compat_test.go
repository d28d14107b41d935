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
