package virt

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/test/check"
)

func withInterface(settings string) string {
	return `<domain type='test'><name>nics</name><uuid>3b1f6b7e-5f0a-4c39-9d2e-6a54c1f0cd02</uuid><memory>1024</memory>
		<os><type>hvm</type></os><devices><interface type='bridge'><mac address='52:54:00:00:00:01'/>
		<source bridge='br0'/><target dev='tap0'/>` + settings + `</interface></devices></domain>`
}

func TestPortSettings(t *testing.T) {
	for settings, want := range map[string]hostnet.Port{
		"<port isolated='no'/>":                                           {},
		"<port isolated='yes'/>":                                          {Isolated: true},
		"<vlan><tag id='20'/></vlan>":                                     {VLAN: 20},
		"<vlan trunk='yes'><tag id='20'/></vlan>":                         {Trunk: "20"},
		"<vlan><tag id='20'/><tag id='30' nativeMode='untagged'/></vlan>": {VLAN: 30, Trunk: "20"},
		"<vlan><tag id='20'/><tag id='30' nativeMode='tagged'/></vlan>":   {VLAN: 30, Trunk: "20,30"},
	} {
		d, err := guestxml.Parse(withInterface(settings))
		check.Must(t, err)
		if got := NICsOf(d)[0].Port; got != want {
			t.Errorf("%s: got %+v, want %+v", settings, got, want)
		}
	}
}

// TestNICs checks that the settings which libvirt applies to a tap are read from the domain's XML.
func TestNICs(t *testing.T) {
	var d libvirtxml.Domain
	err := d.Unmarshal(`<domain type='kvm'><name>g1</name><devices>
		<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><target dev='vnet0'/></interface>
		<interface type='bridge'><mac address='52:54:00:00:00:02'/><source bridge='ovs0'/>
			<virtualport type='openvswitch'><parameters interfaceid='fa634761-98f6-40c2-bc7a-8ceeb54e746e'/></virtualport><target dev='vnet1'/></interface>
		<interface type='bridge'><mac address='52:54:00:00:00:03'/><source bridge='br0'/><target dev='vnet2'/><filterref filter='clean-traffic'>
			<parameter name='CTRL_IP_LEARNING' value='any'/><parameter name='OTHER' value='dhcp'/></filterref></interface>
		<interface type='bridge'><mac address='52:54:00:00:00:04'/><source bridge='br0'/><target dev='vnet3'/><filterref filter='clean-traffic'>
			<parameter name='CTRL_IP_LEARNING' value='DHCP'/></filterref></interface>
	</devices></domain>`)
	must(t, err)
	want := []NIC{
		{Tap: "vnet0", MAC: "52:54:00:00:00:01", Bridge: "br0", Network: "br0"},
		{Tap: "vnet1", MAC: "52:54:00:00:00:02", Bridge: "ovs0", Network: "ovs0", OpenVSwitch: true,
			Port: hostnet.Port{Interface: "fa634761-98f6-40c2-bc7a-8ceeb54e746e"}},
		{Tap: "vnet2", MAC: "52:54:00:00:00:03", Bridge: "br0", Network: "br0", Filtered: true},
		{Tap: "vnet3", MAC: "52:54:00:00:00:04", Bridge: "br0", Network: "br0", Filtered: true, Snooped: true},
	}
	if got := NICsOf(&d); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
