package host

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestNICsInUse(t *testing.T) {
	info := virt.Info{PID: 1, XML: "<domain/>", NICs: []virt.NIC{
		{Tap: "plain", Bridge: "br0"}, {Tap: "detached", Bridge: "br0"}, {Tap: "ovs", Bridge: "br2", OpenVSwitch: true},
		{Tap: "disabled", Bridge: "br0"}, {Tap: "moved", Bridge: "br0"},
	}}
	bridgeOf := func(tap string) string {
		return map[string]string{"plain": "br0", "ovs": "ovs-system", "disabled": "br0", "moved": "br1"}[tap]
	}
	got, err := nicsInUse(info, map[string]bool{"disabled": true}, bridgeOf)
	if want := info.NICs[:3]; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}

	for _, unknown := range []virt.Info{{XML: "<domain/>"}, {PID: 1, XML: "<"}} {
		if got, err := nicsInUse(unknown, nil, bridgeOf); err == nil {
			t.Errorf("got %v for %+v, want an error", got, unknown)
		}
	}
}
