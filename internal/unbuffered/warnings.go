package unbuffered

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

const (
	// firstEphemeral is where the source ports of clients begin in Linux. Other systems use 49152 to 65535.
	firstEphemeral = 32768
	// manyPorts is more than the default RTP range of Asterisk (10,001 ports) or FreeSWITCH (16,385).
	manyPorts = 20000
)

// services lists the usual ports of tunnels, and of protocols that confirm changes. Their servers reply from these ports.
var services = []struct {
	port uint16
	name string
}{
	{53, "DNS"}, {67, "DHCP"}, {443, "QUIC"}, {500, "IPsec IKE"}, {547, "DHCPv6"}, {1194, "OpenVPN"}, {1701, "L2TP"},
	{1812, "RADIUS"}, {1813, "RADIUS accounting"}, {2049, "NFS"}, {2152, "GTP-U"}, {4500, "IPsec NAT-T"}, {4569, "IAX2"},
	{4789, "VXLAN"}, {5060, "SIP"}, {5080, "SIP"}, {6081, "Geneve"}, {8472, "VXLAN"}, {9993, "ZeroTier"},
	{41641, "Tailscale"}, {51820, "WireGuard"},
}

// Warning is a cost of the exemption. Its texts start in lower case and have no final period.
type Warning struct{ Text, Advice string }

// Warnings says what a guest gives up for the traffic in a list, followed by what the list probably selects by
// accident. It returns nothing for an empty or invalid list.
func Warnings(list []string) []Warning {
	t, err := Parse(list)
	if err != nil || len(list) == 0 {
		return nil
	}
	warnings := []Warning{{
		"after a failover, which also waits for the failed host's lease, the guest may repeat or contradict its last " +
			"unbuffered packets",
		"keep signalling such as SIP buffered",
	}}
	if len(t.UDP) > 0 {
		warnings = append(warnings, Warning{
			"whatever travels inside an exempt UDP flow is unbuffered too, even TCP in a tunnel, so a failover can " +
				"break its connections and undo what the guest has confirmed",
			"exempt only ports that carry nothing but real-time traffic",
		}, Warning{
			"encrypted protocols (SRTP, WireGuard, QUIC) can reuse a key stream, which can expose their contents",
			"keep confidential traffic buffered",
		})
	}
	if t.BFD || t.VRRP {
		warnings = append(warnings, Warning{
			"exempt BFD and VRRP keep reporting a healthy router while a stalled replica holds its other traffic",
			"leave them buffered if a peer should take over during such a stall",
		})
	}
	return append(warnings, t.accidents()...)
}

// accidents warns of ports that probably carry more than the owner means.
func (t Traffic) accidents() (warnings []Warning) {
	var known []string
	for _, s := range services {
		if t.includes(s.port) {
			known = append(known, fmt.Sprintf("%d (%s)", s.port, s.name))
		}
	}
	if len(known) > 0 {
		warnings = append(warnings, Warning{
			"the list includes the usual ports of tunnels, signalling or services: " + strings.Join(known, ", "),
			"leave out those that the guest uses for that",
		})
	}
	if t.countFrom(firstEphemeral) > 0 {
		warnings = append(warnings, Warning{
			fmt.Sprintf("the list reaches into the ephemeral ports from %d up, which VXLAN, Geneve and all UDP clients "+
				"use as source ports, so it can also select their flows at random", firstEphemeral),
			fmt.Sprintf("configure the application to use ports below %d", firstEphemeral),
		})
	}
	if count := t.countFrom(1); count > manyPorts {
		warnings = append(warnings, Warning{
			fmt.Sprintf("the list covers %d ports, so it probably includes other services", count),
			"list only the range that the application is configured to use",
		})
	}
	return warnings
}

func (t Traffic) includes(port uint16) bool {
	return slices.ContainsFunc(t.UDP, func(p Ports) bool { return p.First <= port && port <= p.Last })
}

// countFrom returns how many different ports are exempt, from first upwards.
func (t Traffic) countFrom(first int) (count int) {
	for port := first; port <= math.MaxUint16; port++ {
		if t.includes(uint16(port)) {
			count++
		}
	}
	return count
}
