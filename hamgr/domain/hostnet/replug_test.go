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

func TestOnlyARecreatedBridgeLeavesOrphans(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	host.Tap("tap0", "br0")
	seen, nics := Attachments{}, []NIC{{Tap: "tap0", Bridge: "br0"}, {Tap: "gone", Bridge: "br0"}, {Tap: "lo"}}
	for _, step := range []struct {
		command           string
		detached, orphans int
	}{
		{"set tap0 nomaster", 1, 0}, {"del br0", 1, 0}, {"add br0 type bridge", 1, 1},
		{"set tap0 master br0", 0, 0}, {"set tap0 nomaster", 1, 0},
	} {
		runScript(host, "ip link "+step.command)
		if d, o := seen.Detached(nics), seen.Orphans(nics); len(d) != step.detached || len(o) != step.orphans {
			t.Errorf("got %d detached taps and %d orphans, want %+v", len(d), len(o), step)
		}
	}
}

// The master of a port of Open vSwitch is the datapath, which is older than the port's bridge.
func TestPortThatWasDetachedFromItsDatapathIsNoOrphan(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("datapath")
	host.Tap("tap0", "datapath")
	host.Bridge("br0")
	seen, nics := Attachments{}, []NIC{{Tap: "tap0", Bridge: "br0"}}
	seen.Detached(nics)
	runScript(host, "ip link set tap0 nomaster")
	if got := seen.Orphans(nics); len(got) > 0 {
		t.Errorf("got the orphans %v, want none while the bridge is the same", got)
	}
}
