package hostnet

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

func awaitBlocked(host bridge.Host, n NIC, want string) {
	host.Helper()
	check.Until(host, "the port's state is: "+want, func() bool {
		got, err := BlockedPort(host.Context(), []NIC{{Tap: "gone"}, n})
		return err == nil && strings.Contains(got, want) && (got == "") == (want == "")
	})
}

// wantWarning checks the warning about br0, and returns its advice. An empty want means that there is no warning.
func wantWarning(host bridge.Host, want string) (advice string) {
	host.Helper()
	found, err := SpanningTrees(host.Context(), NIC{Bridge: "missing"}, NIC{Bridge: "br0"}, NIC{Bridge: "br0"})
	got := found.String()
	if err != nil || len(found) > 1 || !strings.Contains(got, want) || (got == "") != (want == "") {
		host.Fatalf("got %q (%v), want %q", found, err, want)
	}
	_, advice, _ = strings.Cut(found.String(), "run ")
	return advice
}

func TestSpanningTreeWarning(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	defer func(dir string) { networkManagerDevices = dir }(networkManagerDevices)
	networkManagerDevices = t.TempDir() + "/"
	wantWarning(host, "")
	runScript(host, "ip link set br0 type bridge stp_state 1 forward_delay 200")
	wantWarning(host, "")
	runScript(host, "ip link set br0 type bridge forward_delay 1500")
	wantWarning(host, "unreachable for up to 30s")

	found, err := CheckBridges(t.Context(), apiv1.BridgeCheck{Bridges: []apiv1.Bridge{{Name: "br0", Routed: true}}})
	if err != nil || !strings.Contains(found.String(), "has a spanning tree on br0") {
		t.Errorf("as a backup host: got %q (%v), want a warning", found, err)
	}

	const profile = "[device]\nmanaged=true\nconnection-uuid=0a-1b\n"
	state := fmt.Sprint(networkManagerDevices, host.Link("br0").Attrs().Index)
	host.Must(os.WriteFile(state, []byte(profile+"nm-owned=true\n"), 0o600))
	wantWarning(host, "run nmcli connection modify 0a-1b bridge.stp no && ip link set br0 type bridge stp_state 0")
	host.Must(os.WriteFile(state, []byte(profile), 0o600)) // NetworkManager only observes this bridge.
	runScript(host, "ip link add eth1 master br0 type veth peer name eth2")
	if advice := wantWarning(host, "run ip link set"); strings.Contains(advice, "loop") {
		t.Errorf("got %q for a single uplink", advice)
	}
	runScript(host, "ip link set eth2 master br0")
	command, _, _ := strings.Cut(wantWarning(host, "cannot form a loop"), " (")
	runScript(host, command)
	wantWarning(host, "")
}

// TestFiltersWithShortForwardDelay uses the settings of libvirt's own networks.
func TestFiltersWithShortForwardDelay(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	runScript(host, "ip link set br0 type bridge stp_state 1 forward_delay 200")
	forward(t, "bridge", "drop")
	if got, err := Filters(t.Context(), "br0"); err != nil || !strings.Contains(got, "a bridge filter") {
		t.Errorf("got %q (%v), want the filter", got, err)
	}
}

func TestOpenVSwitchSpanningTree(t *testing.T) {
	host, stopDatabase := startOpenVSwitch(t)
	host.Tap("vnet0", "")
	host.Up("vnet0")
	n := NIC{Tap: "vnet0", Bridge: "br0", OpenVSwitch: true}
	runScript(host, "ovs-vsctl -t 60 add-br br0 -- set bridge br0 datapath_type=netdev stp_enable=true -- add-port br0 vnet0")
	awaitBlocked(host, n, "the spanning tree of br0 blocks port vnet0")
	wantWarning(host, "up to 30s")
	runScript(host, "ovs-vsctl -t 60 set bridge br0 other_config:stp-forward-delay=20")
	runScript(host, wantWarning(host, "up to 40s"))
	awaitBlocked(host, n, "")
	runScript(host, "ovs-vsctl -t 60 set bridge br0 rstp_enable=true -- set port vnet0 other_config:rstp-port-auto-edge=false")
	awaitBlocked(host, n, "(discarding)")
	wantWarning(host, "")

	stopDatabase()
	if got, err := BlockedPort(context.Background(), []NIC{n}); err == nil {
		t.Errorf("without a database: got %q, want an error", got)
	}
}
