package hostnet

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
)

func TestLinkCacheListsAgainAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := bridge.NewHost(t)
		host.Must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}})) // It is down, so nothing changes later.
		cache, err := OpenLinkCache()
		host.Must(err)
		var last netlink.Link
		want := func(listed bool, when string) {
			t.Helper()
			links, err := cache.list()
			host.Must(err)
			if got := links.named("br0") != last; got != listed {
				t.Errorf("%s: listed the devices: %t, want %t", when, got, listed)
			}
			last = links.named("br0")
		}

		want(true, "at first")
		want(false, "without a change")
		host.Must(netlink.LinkSetMTU(last, 1400))
		host.Must(netlink.LinkSetMTU(last, 1300))
		if want(true, "after two changes"); last.Attrs().MTU != 1300 {
			t.Errorf("got the MTU %d, want 1300", last.Attrs().MTU)
		}
		want(false, "without a further change")
		time.Sleep(linkCacheAge)
		want(true, "when the list is old")
		cache.Close()
		want(true, "after Close")
	})
}
