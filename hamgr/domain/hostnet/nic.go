package hostnet

// NIC is a network interface of a domain that has a tap device.
type NIC struct {
	Tap     string `json:"tap"`
	MAC     string `json:"mac"`
	Bridge  string `json:"bridge,omitempty"`  // the bridge that the tap is attached to
	Network string `json:"network,omitempty"` // the name of the libvirt network, or else of the bridge

	Filtered    bool `json:"filtered,omitempty"`     // the interface has a libvirt network filter
	Snooped     bool `json:"snooped,omitempty"`      // that filter permits only the addresses that DHCP has granted
	OpenVSwitch bool `json:"open_vswitch,omitempty"` // the bridge is an Open vSwitch
	Configured  bool `json:"configured,omitempty"`   // libvirt sets VLANs or isolation on the bridge port

	Port      Port `json:"-"`
	HostLocal bool `json:"-"` // libvirt has created the bridge for a NATed, routed or isolated network

	// LibvirtNetwork is the network that the guest's definition names. Only virt.Info.NamedNICs sets it.
	LibvirtNetwork string `json:"-"`
}

// TapPrefix starts the name of every tap that hamgr creates.
const TapPrefix = "hs"
