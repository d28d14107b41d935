package bridge

import (
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/check"
)

// ByName returns the device with the given name in the namespace of the test's thread.
func ByName(t testing.TB, name string) netlink.Link {
	t.Helper()
	l, err := netlink.LinkByName(name)
	check.Must(t, err)
	return l
}

// Clsact returns the qdisc that filters are attached to.
func Clsact(l netlink.Link) *netlink.Clsact {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: l.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}
