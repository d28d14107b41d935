package hostnet

import (
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
)

// TestReplug checks that a standby's tap is attached again after its bridge has been recreated.
func TestReplug(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Tap("tap0", "")
	nics := []NIC{{Tap: "tap0", Bridge: "br0"}}
	if Replug(nics) == nil {
		t.Error("got no error without the bridge, want one")
	}
	must(bridge.Make("br0"))
	must(Replug(nics))
	if got := BridgeOf("tap0"); got != "br0" {
		t.Errorf("got the bridge %q, want br0", got)
	}
}
