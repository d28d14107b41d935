package steer

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"time"
)

// This file converts between flows and the entries of the BPF maps, whose key is a flowKey and whose value is a record.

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

// key returns the flow's key in the BPF maps.
func (f Flow) key() (n flowKey) {
	n.Proto = f.Proto
	for i, e := range f.Ends {
		n.Addr[i] = bytesOf(e.Addr())
		binary.BigEndian.PutUint16(n.Port[i][:], e.Port())
	}
	return n
}

func (n flowKey) flow() Flow {
	f := Flow{Proto: n.Proto}
	for i := range f.Ends {
		f.Ends[i] = netip.AddrPortFrom(addrOf(n.Addr[i]), binary.BigEndian.Uint16(n.Port[i][:]))
	}
	return f
}

// known converts a map entry to a Known. now is a reading of coarseNow.
func (r record) known(n flowKey, now uint64) Known {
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
