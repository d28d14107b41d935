package station

import (
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/router"
)

// wire is the machines' network, 10.9.0.0/24.
const wire = 9

// NewWire moves the test's thread to a new network namespace, which ends with the test.
func NewWire(t *testing.T) {
	t.Helper()
	bridge.NewHost(t).Bridge("br0")
}

// NewMachine creates a machine at 10.9.0.number, whose gateway is 10.9.0.1.
func NewMachine(t *testing.T, number int) *router.Machine {
	t.Helper()
	m, err := router.NewMachine()
	if err == nil {
		t.Cleanup(func() { m.Close() })
		err = m.Station("br0", wire, number)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// AddAddress adds an address in the calling thread's namespace.
func AddAddress(prefix string) error {
	link, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	a, err := netlink.ParseAddr(prefix)
	if err != nil {
		return err
	}
	return netlink.AddrReplace(link, a)
}
