package diskfault

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

func TestRecentEventExplainsAPauseAfterAnOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.stays = true
		w := h.watch(t, sda)
		h.report(sataWrite("Operation canceled"))
		time.Sleep(time.Minute)
		h.report(virt.DiskError{Alias: sda.alias, NoSpace: true})
		if got, _ := w.ExplainPause(); !strings.Contains(got, "is full") {
			t.Errorf("got %q, want a full disk", got)
		}
	})
}
