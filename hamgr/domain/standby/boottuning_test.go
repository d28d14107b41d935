package standby

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func TestBootAdaptsTheTuningToThisHost(t *testing.T) {
	tuned, err := guestxml.ReadTree(`<domain type="kvm"><cpu mode="host-model"/><devices/></domain>`)
	must(t, err)
	tuned.UseTSC(2e9)
	got, err := bootTree(t.Context(), testDriver(t), Spec{XML: tuned.String()})
	if err != nil || got.FindElement("clock/timer") != nil {
		t.Errorf("got %s (%v), want no TSC on a host without one", got, err)
	}
}
