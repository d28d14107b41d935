package hostnet

import (
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
)

// TestReplug: a standby whose bridge was made anew has a network again when it is restored.
func TestReplug(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Tap("tap0", "")
	nics := []NIC{{Tap: "tap0", Bridge: "br0"}}
	if Replug(nics) == nil {
		t.Error("there is no bridge, and no error")
	}
	must(bridge.Make("br0"))
	must(Replug(nics))
	if got := BridgeOf("tap0"); got != "br0" {
		t.Errorf("the tap is in bridge %q", got)
	}
}
