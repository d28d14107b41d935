package catalogue

import (
	"errors"
	"net"
	"os/exec"
	"reflect"
	"strings"
	"testing"
)

func ips(address string) []net.IP { return []net.IP{net.ParseIP(address)} }

// ordinaryHost has a management interface, and a bridge with an uplink and a guest.
func ordinaryHost() devices {
	return devices{
		{name: "eth0", index: 1, up: true, addresses: ips("192.0.2.1"), gateway: true},
		{name: "eth1", index: 2, up: true, master: 3},
		{name: "br0", index: 3, up: true, bridge: true},
		{name: "vnet0", index: 4, up: true, master: 3, guestTap: true},
	}
}

func TestGuestUplinks(t *testing.T) {
	const eth1, br0, tap = 1, 2, 3
	site := Site{Addr: "192.0.2.1", Second: "2001:db8::1"}
	another := devices{
		{name: "br1", index: 5, bridge: true},
		{name: "eth2", index: 6, up: true, master: 5},
		{name: "vnet1", index: 7, up: true, master: 5, guestTap: true},
	}

	manage := func(d devices) { d[br0].addresses = ips(site.Addr) }
	for name, c := range map[string]struct {
		change    func(devices)
		more      devices
		want, why string
	}{
		"dedicated":      {want: "eth1"},
		"two bridges":    {more: another, want: "eth1 eth2"},
		"one is safe":    {change: manage, more: another, want: "eth2"},
		"second path":    {change: func(d devices) { d[br0].addresses = ips(site.Second) }, want: "eth1"},
		"management":     {change: manage, why: "management network"},
		"router":         {change: func(d devices) { d[br0].gateway = true }, why: "router"},
		"other address":  {change: func(d devices) { d[br0].addresses = ips("192.0.2.9") }, why: "192.0.2.9"},
		"uplink address": {change: func(d devices) { d[eth1].addresses = ips(site.Second) }, why: site.Second},
		"already down":   {change: func(d devices) { d[eth1].up = false }, why: "no guest"},
		"no guest":       {change: func(d devices) { d[tap].master = 0 }, why: "no guest"},
		"Open vSwitch":   {change: func(d devices) { d[br0].bridge = false }, why: "Linux bridge"},
		"container":      {more: devices{{name: "veth0", index: 5, master: 3, up: true}}, why: "eth1 and veth0"},
		"uplink VLAN":    {more: devices{{name: "eth1.7", index: 5, parent: 2}}, why: "carries eth1.7"},
		"bridge VLAN":    {more: devices{{index: 5, parent: 3, addresses: ips(site.Addr)}}, why: "management network"},
	} {
		t.Run(name, func(t *testing.T) {
			list := append(ordinaryHost(), c.more...)
			if c.change != nil {
				c.change(list)
			}
			names, err := list.guestUplinks(site)
			if got := strings.Join(names, " "); got != c.want {
				t.Errorf("got the uplinks %q, want %q", got, c.want)
			}
			if (err == nil) != (c.why == "") || err != nil && !strings.Contains(err.Error(), c.why) {
				t.Errorf("got error %v, want %q", err, c.why)
			}
		})
	}
}

func TestUnreadableDevicesPreventOnlyTheCut(t *testing.T) {
	unreadable := errors.New("no netlink")
	for fault, want := range map[string]error{"guest-network-cut": unreadable, "reboot": nil} {
		_, err := named(t, forUsers(t), fault).withUplinks(Site{}, func() (devices, error) { return nil, unreadable })
		if !errors.Is(err, want) {
			t.Errorf("%s: got error %v, want %v", fault, err, want)
		}
	}
}

// TestEveryUplinkIsRestored replaces ip with a function that fails for the first of two uplinks.
func TestEveryUplinkIsRestored(t *testing.T) {
	f := named(t, forUsers(t), "guest-network-cut")
	site, err := f.withUplinks(Site{}, func() (devices, error) { return ordinaryHost(), nil })
	must(t, err)
	site.uplinks = append(site.uplinks, "*")

	for state, script := range map[string]string{"down": f.Do, "up": f.Undo} {
		const ip = `ip() { echo "$*"; test "$4" != eth1; }` + "\n"
		out, err := exec.Command("sh", "-c", f.Prelude(site, "x")+ip+script).CombinedOutput()
		want := "link set dev eth1 " + state + "\nlink set dev * " + state + "\n"
		if string(out) != want || err == nil {
			t.Errorf("got %q and error %v, want %q and an error", out, err, want)
		}
	}
}

func TestDependentsAreListedOnce(t *testing.T) {
	list := devices{{index: 1, master: 3}, {index: 2, parent: 1, master: 3}, {index: 3}}
	if got := list.dependents(list[0]); !reflect.DeepEqual(got, list) {
		t.Errorf("got %+v, want %+v", got, list)
	}
}
