package steer

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// Flow identifies both directions of a flow. It does not record which end started the flow.
type Flow struct {
	Proto uint8 // the IP protocol number
	Ends  [2]netip.AddrPort
}

var protocolNames = map[uint8]string{
	unix.IPPROTO_TCP: "tcp", unix.IPPROTO_UDP: "udp", unix.IPPROTO_SCTP: "sctp", unix.IPPROTO_ICMP: "icmp",
	unix.IPPROTO_ICMPV6: "icmp6", unix.IPPROTO_GRE: "gre", unix.IPPROTO_ESP: "esp",
}

func (f Flow) String() string {
	proto := cmp.Or(protocolNames[f.Proto], fmt.Sprint("protocol ", f.Proto))
	if f.Ends[0].Port()|f.Ends[1].Port() == 0 {
		return fmt.Sprintf("%s %s %s", proto, f.Ends[0].Addr(), f.Ends[1].Addr())
	}
	return fmt.Sprintf("%s %s %s", proto, f.Ends[0], f.Ends[1])
}

// Known is a flow together with what a member's host has recorded about it. In JSON it is a compact string, of about 24
// characters for IPv4.
type Known struct {
	Flow
	Idle    time.Duration // time since its last packet
	Age     time.Duration // time since this host saw its first packet
	Slot    uint8
	Closed  bool // a FIN or RST was seen
	ByGuest bool // the guest started it, in a slot that another member owns
}
