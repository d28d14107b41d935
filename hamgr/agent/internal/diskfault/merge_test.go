package diskfault

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestCounterAppliesToTheEarlierFaultOfItsDrive(t *testing.T) {
	for _, first := range []bool{false, true} {
		for _, second := range []bool{false, true} {
			faults, failed := map[string]fault{}, virt.DiskError{Operation: "write", Reason: "Input/output error"}
			fault{drive: vda, event: failed, counted: first}.addTo(faults)
			fault{drive: vda, event: virt.DiskError{Reason: "Invalid argument"}, counted: second}.addTo(faults)
			if got := faults[vda.Target]; got.event != failed || got.counted != (first || second) {
				t.Errorf("counted %t and %t: got %+v, want the first fault, counted if either is", first, second, got)
			}
		}
	}
}
