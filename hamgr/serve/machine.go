package serve

import (
	"net"
	"os"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// machine identifies a machine by properties that a copy of its system disk does not share. /etc/machine-id is of no
// use, because it is copied too.
type machine struct {
	Hostname string   `yaml:"hostname"`
	UUID     string   `yaml:"product_uuid,omitempty"` // from the firmware
	MACs     []string `yaml:"macs,omitempty"`
}

// thisMachine describes the local machine. It omits what it cannot read; a missing value never counts as a difference.
func thisMachine() machine {
	var m machine
	m.Hostname, _ = os.Hostname()
	if text, err := os.ReadFile("/sys/class/dmi/id/product_uuid"); err == nil {
		m.UUID = strings.TrimSpace(string(text))
	}

	links, err := rtnl.LinkList()
	if err != nil {
		return m
	}

	// Prefer physical cards, because bridges and bonds derive their addresses from /etc/machine-id. A container has
	// only a veth.
	byType := map[string][]string{}
	for _, link := range links {
		mac := link.Attrs().PermHWAddr
		if len(mac) == 0 {
			mac = link.Attrs().HardwareAddr
		}
		if len(mac) > 0 && link.Attrs().Flags&net.FlagLoopback == 0 {
			byType[link.Type()] = append(byType[link.Type()], mac.String())
		}
	}
	m.MACs = byType["device"]
	if len(m.MACs) == 0 {
		m.MACs = byType["veth"]
	}
	slices.Sort(m.MACs)
	return m
}

// differsInHardware reports whether two descriptions are of different machines. Different firmware UUIDs decide it.
// Equal ones do only if the hostname is the same too. In all other cases, the machines differ if they share no MAC.
func (m machine) differsInHardware(previous machine) bool {
	if m.UUID != "" && previous.UUID != "" {
		if m.UUID != previous.UUID {
			return true
		}
		if m.Hostname == previous.Hostname { // the same machine, at most with new network cards
			return false
		}
	}
	shared := slices.ContainsFunc(m.MACs, func(mac string) bool { return slices.Contains(previous.MACs, mac) })
	return len(m.MACs) > 0 && len(previous.MACs) > 0 && !shared
}
