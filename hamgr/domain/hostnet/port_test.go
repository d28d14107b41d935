package hostnet

import (
	"slices"
	"testing"
)

func TestVLANsOfAPort(t *testing.T) {
	for port, want := range map[Port][]int{{}: {0}, {Trunk: "2,3"}: {2, 3}, {VLAN: 3, Trunk: "2,3"}: {3, 2}} {
		if got := port.VLANs(); !slices.Equal(got, want) {
			t.Errorf("%+v: got %v, want %v", port, got, want)
		}
	}
}
