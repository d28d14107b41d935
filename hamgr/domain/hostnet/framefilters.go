package hostnet

import (
	"encoding/binary"
	"net"

	"golang.org/x/net/bpf"
)

// Offsets in an Ethernet header. Classic BPF loads at most four bytes, so a MAC address takes two comparisons.
const (
	destinationOffset = 0
	sourceOffset      = 6
	etherTypeOffset   = 12
	ethernetHeaderLen = 14
)

// toGuest returns a filter for the frames of one EtherType that other hosts send to a guest. It excludes frames from
// the bridge's own address, which come from this host.
func toGuest(etherType uint16, guest, bridge net.HardwareAddr) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: etherTypeOffset, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(etherType), SkipTrue: 9},
		bpf.LoadAbsolute{Off: destinationOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(guest), SkipTrue: 7},
		bpf.LoadAbsolute{Off: destinationOffset + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(guest[4:])), SkipTrue: 5},
		bpf.LoadAbsolute{Off: sourceOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(bridge), SkipTrue: 2},
		bpf.LoadAbsolute{Off: sourceOffset + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(binary.BigEndian.Uint16(bridge[4:])), SkipTrue: 1},
		bpf.RetConstant{Val: 1}, // match
		bpf.RetConstant{Val: 0}, // no match
	}
}

// fromMAC returns a filter for the frames with the given source address.
func fromMAC(mac net.HardwareAddr) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: sourceOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(mac), SkipTrue: 3},
		bpf.LoadAbsolute{Off: sourceOffset + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(mac[4:])), SkipTrue: 1},
		bpf.RetConstant{Val: 1}, // match
		bpf.RetConstant{Val: 0}, // no match
	}
}
