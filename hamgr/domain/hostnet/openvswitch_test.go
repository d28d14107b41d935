package hostnet

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

func TestOpenVSwitch(t *testing.T) {
	host, stopDatabase := startOpenVSwitch(t)
	kind := bridgeKind{
		create:   "ovs-vsctl -t 60 add-br br0 -- set bridge br0 datapath_type=netdev -- add-port br0 eth1 tag=20",
		dropVLAN: "ovs-vsctl -t 60 set port eth1 tag=40",
		remove:   "ovs-vsctl -t 60 del-br br0",
	}
	testBridgeKind(host, true, kind)

	runScript(host, kind.create)
	stopDatabase()
	reach := Reach{NICs: []NIC{{Tap: "vnet0", Bridge: "br0", OpenVSwitch: true}}}
	if got, err := reach.Look(t.Context(), nil); got != "" || err == nil {
		t.Errorf("without a database: got %q (%v), want only an error", got, err)
	}
}

const ovsTables = `br0,p1 p2 p3
p1,i1 i2,,,20 30
p2,i3,native-untagged,10,20
p3,i4,native-tagged,10,
i1,eth1,
i2,eth2,
i3,eth3,system
i4,vx0,vxlan
`

func TestOpenVSwitchBondsAndTrunks(t *testing.T) {
	got, err := parseOpenVSwitch([]byte(ovsTables))
	matches := func(i ovsInterface, vlans []int) bool { return i.bridge == "br0" && slices.Equal(i.vlans, vlans) }
	if want := [][]int{{20, 30}, {20, 30}, {10, 20}, nil}; err != nil || !slices.EqualFunc(got, want, matches) {
		t.Errorf("got %v (%v), want the VLANs %v", got, err, want)
	}
}

func FuzzParseOpenVSwitch(f *testing.F) {
	f.Add([]byte(ovsTables))
	f.Fuzz(func(t *testing.T, tables []byte) {
		if list, err := parseOpenVSwitch(tables); err != nil && list != nil {
			t.Errorf("got both %v and %v", list, err)
		}
	})
}

// startOpenVSwitch returns a new host on which Open vSwitch runs.
func startOpenVSwitch(t *testing.T) (host bridge.Host, stopDatabase func()) {
	ovs, err := lab.PrepareOpenVSwitch(t.Context(), os.Stderr)
	check.Must(t, err)
	dir := t.TempDir()
	for name, value := range ovs.Env(os.Getenv("PATH"), dir) {
		t.Setenv(name, value)
	}
	host = bridge.NewHost(t)
	start := func(name string, args ...string) (stop func()) {
		c := exec.Command(name, args...)
		host.Must(c.Start())
		stop = func() { c.Process.Kill(); c.Wait() }
		t.Cleanup(stop)
		return stop
	}
	runScript(host, "ovsdb-tool create")
	stopDatabase = start("ovsdb-server", "--remote=punix:"+filepath.Join(dir, "db.sock"))
	check.Until(t, "the database runs", func() bool {
		_, err := vsctl(t.Context(), "--no-wait", "init")
		return err == nil
	})
	start("ovs-vswitchd")
	return host, stopDatabase
}
