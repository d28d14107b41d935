package netcheck

import (
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestTemporaryAddress checks that a host with IPv6 privacy extensions advertises its stable address, and not the
// temporary one that it sends from.
func TestTemporaryAddress(t *testing.T) {
	bridge.NewHost(t)
	addDevice(t, "eth0")
	for file, value := range map[string]string{"disable_ipv6": "0", "use_tempaddr": "2"} {
		check.Must(t, os.WriteFile("/proc/sys/net/ipv6/conf/eth0/"+file, []byte(value), 0))
	}

	addAddress(t, "eth0", "fd77::2/64", unix.IFA_F_MANAGETEMPADDR)
	temporary := netip.Addr{}
	for limit := time.Now().Add(time.Minute); !temporary.IsValid(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatal("the kernel makes no temporary address")
		}
		list, err := localAddresses()
		check.Must(t, err)
		for _, a := range list {
			if a.flags&unix.IFA_F_TEMPORARY != 0 && a.flags&unix.IFA_F_TENTATIVE == 0 {
				temporary = a.Addr()
			}
		}
	}

	if err := CheckAddress(temporary); err == nil || !strings.Contains(err.Error(), "temporary") ||
		!strings.Contains(err.Error(), "fd77::2 (eth0)") {
		t.Errorf("--addr %s: got %v, want an error that suggests the stable address", temporary, err)
	}
	stable := netip.MustParseAddr("fd77::2")
	if err := CheckAddress(stable); err != nil {
		t.Error(err)
	}
	if addr, err := AddressTo(t.Context(), "[fd77::1]:7400"); addr != stable || err != nil {
		t.Errorf("a host that joins has %s, %v", addr, err)
	}
	if addr, err := OnlyAddress(); addr != stable || err != nil {
		t.Errorf("the first host of a cluster has %s, %v", addr, err)
	}
}

func addDevice(t *testing.T, name string) {
	t.Helper()
	check.Must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named(name), PeerName: name + "-end"}))
	for _, end := range []string{name + "-end", name} {
		check.Must(t, netlink.LinkSetUp(bridge.ByName(t, end)))
	}
}

func addAddress(t *testing.T, device, addr string, flags int) {
	t.Helper()
	a, err := netlink.ParseAddr(addr)
	check.Must(t, err)
	a.Flags = flags
	if a.IP.To4() == nil {
		a.Flags |= unix.IFA_F_NODAD
	}
	check.Must(t, netlink.AddrAdd(bridge.ByName(t, device), a))
}
