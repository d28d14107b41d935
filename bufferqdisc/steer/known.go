package steer

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// This file converts flows between three forms: entries of the BPF maps (the key name and the value record), the type
// Known, and the text in which hosts send flows to each other.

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

// errMalformedFlow means that a text was not written by MarshalText.
var errMalformedFlow = errors.New("not a known flow")

const isIP6 = 1 << 3 // shares a byte with the flags closed and byGuest

// MarshalText encodes the flow in base64. The fields are one byte for the flags and the slot, the protocol, both
// addresses, both ports, the idle time in milliseconds and the age in seconds.
func (k Known) MarshalText() ([]byte, error) {
	head := k.flags() | k.Slot<<4
	if k.Ends[0].Addr().Is6() {
		head |= isIP6
	}
	b := append(make([]byte, 0, 64), head, k.Proto)
	for _, e := range k.Ends {
		b = append(b, e.Addr().AsSlice()...)
	}
	for _, e := range k.Ends {
		b = binary.BigEndian.AppendUint16(b, e.Port())
	}
	b = binary.AppendUvarint(b, uint64(max(0, k.Idle.Milliseconds())))
	b = binary.AppendUvarint(b, uint64(max(0, k.Age/time.Second)))
	return base64.RawURLEncoding.AppendEncode(make([]byte, 0, 90), b), nil
}

// UnmarshalText decodes the output of MarshalText.
func (k *Known) UnmarshalText(text []byte) error {
	b, err := base64.RawURLEncoding.AppendDecode(make([]byte, 0, 64), text)
	if err != nil {
		return fmt.Errorf("%w: %w", errMalformedFlow, err)
	}
	size := 4
	if len(b) > 0 && b[0]&isIP6 != 0 {
		size = 16
	}
	if len(b) < 2+2*size+4 {
		return errMalformedFlow
	}

	*k = Known{Flow: Flow{Proto: b[1]}, Slot: b[0] >> 4, Closed: b[0]&closed != 0, ByGuest: b[0]&byGuest != 0}
	ports, rest := b[2+2*size:], b[2+2*size+4:]
	for i := range k.Ends {
		a, _ := netip.AddrFromSlice(b[2+i*size : 2+(i+1)*size])
		k.Ends[i] = netip.AddrPortFrom(a, binary.BigEndian.Uint16(ports[2*i:]))
	}

	idle, n := binary.Uvarint(rest)
	if n <= 0 {
		return errMalformedFlow
	}
	age, n2 := binary.Uvarint(rest[n:])
	if n2 <= 0 || n+n2 != len(rest) || idle > 1<<40 || age > 1<<32 {
		return errMalformedFlow
	}
	k.Idle, k.Age = time.Duration(idle)*time.Millisecond, time.Duration(age)*time.Second
	return nil
}

func (k Known) flags() (f uint8) {
	if k.Closed {
		f |= closed
	}
	if k.ByGuest {
		f |= byGuest
	}
	return f
}

// ordered sorts the two ends of a flow in the same way as the function order in steer.c.
func ordered(ends [2]netip.AddrPort) [2]netip.AddrPort {
	a, b := bytesOf(ends[0].Addr()), bytesOf(ends[1].Addr())
	for i := 0; i < len(a); i += 8 {
		if c := cmp.Compare(binary.NativeEndian.Uint64(a[i:]), binary.NativeEndian.Uint64(b[i:])); c > 0 {
			return [2]netip.AddrPort{ends[1], ends[0]}
		} else if c < 0 {
			break
		}
	}
	return ends
}

// name returns the flow's key in the BPF maps.
func (f Flow) name() (n name) {
	n.Proto = f.Proto
	for i, e := range f.Ends {
		n.Addr[i] = bytesOf(e.Addr())
		binary.BigEndian.PutUint16(n.Port[i][:], e.Port())
	}
	return n
}

func (n name) flow() Flow {
	f := Flow{Proto: n.Proto}
	for i := range f.Ends {
		f.Ends[i] = netip.AddrPortFrom(addrOf(n.Addr[i]), binary.BigEndian.Uint16(n.Port[i][:]))
	}
	return f
}

// known converts a map entry to a Known. now is a reading of coarseNow.
func (r record) known(n name, now uint64) Known {
	return Known{
		Flow: n.flow(), Slot: r.Slot, Closed: r.Flags&closed != 0, ByGuest: r.Flags&byGuest != 0,
		Idle: r.idle(now), Age: time.Duration(max(0, int32(uint32(now/1e9)-r.Began))) * time.Second,
	}
}

// idle returns the time since the flow's last packet, or zero if one arrived after now was read. The subtraction wraps
// correctly for an imported flow that is older than this host's monotonic clock.
func (r record) idle(now uint64) time.Duration { return max(0, time.Duration(now-r.Last)) }

func (k Known) record(owner int, now uint64) record {
	return record{
		Last: now - uint64(k.Idle), Began: uint32(now/1e9 - uint64(k.Age/time.Second)),
		Owner: uint8(owner), Flags: k.flags(), Slot: k.Slot,
	}
}

// bytesOf returns an address in the format of the BPF maps, where IPv4 is preceded by twelve zero bytes.
func bytesOf(a netip.Addr) [16]byte {
	b := a.As16()
	if a.Unmap().Is4() {
		clear(b[:12])
	}
	return b
}

func addrOf(b [16]byte) netip.Addr {
	if [12]byte(b[:12]) == [12]byte{} {
		return netip.AddrFrom4([4]byte(b[12:]))
	}
	return netip.AddrFrom16(b)
}
