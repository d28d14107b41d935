// Package steer distributes the flows of a network function among several guests, its members. A flow stays with the
// member that received its first packet, even if new flows go elsewhere later, because only that member has its state.
//
//	client --> switch --> host of A:  bridge --> [program] --> tap of A --> A
//	                                    ^             |
//	                                    '-------------' a flow of B: the frame gets B's MAC
//
// Each tap of a member has two BPF programs. The first sees the frames for the guest, whether they come from this host
// or another. It tracks this member's flows, and forwards frames that belong to another member. The second sees the
// frames from the guest, and records the flows that the guest starts. Nothing is encapsulated, and all taps of a guest
// share the same tables.
//
// A new flow goes to the member that owns its slot. The slot is one of 16, computed from bits 1 to 4 of the XOR of the
// two ports. Guest and Split describe the other inputs.
//
// A member can be hidden. A hidden member is a clone that has the same IP addresses as another member, and that the
// network must not learn about yet. Its ARP and neighbour discovery messages about those addresses are dropped, but it
// can still resolve other addresses.
//
// The kernel keeps the programs and tables for as long as the tap exists. They work without a process, and a new
// process finds them with Open. The package has no goroutines.
//
// The programs are in steer.c. program.go loads them, and tables.go describes their BPF maps.
package steer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"time"
)

const (
	// Slots is the number of hash buckets into which new flows are divided.
	Slots = 16
	// MaxMembers is the largest number of guests in a group.
	MaxMembers = 8
)

// ErrNone means that no steering programs are attached to the taps.
var ErrNone = errors.New("flows are not tracked there")

// Guest describes one member of a group. Members are numbered from 0.
type Guest struct {
	Member int
	// ByClient computes a flow's slot from the client's address instead of the ports. Use it for NAT, which rewrites
	// the ports. Only the NICs that face the clients are divided then.
	ByClient bool
	// Host is unique to each host. It becomes part of the source MAC of the frames that the host forwards.
	Host byte
	NICs []NIC
}

// NIC is one of a guest's network interfaces.
type NIC struct {
	Tap     string
	MAC     net.HardwareAddr
	Members []net.HardwareAddr // the MACs of all members on this network, indexed by member number
	// Own lists addresses that no other member has. Their traffic always goes to this guest, and is never hidden.
	Own []netip.Addr
	// Divided means that frames on this NIC may be forwarded to other members. Otherwise only hiding applies, as on the
	// outside interface of a NAT.
	Divided bool
}

// Split determines which member receives new flows.
type Split struct {
	// Owner is the member that receives a slot's new flows. Prev is the slot's previous owner, which may still serve
	// old flows. It receives mid-flow packets of flows that no table contains.
	Owner, Prev [Slots]uint8
	// Hidden keeps the network from learning that this guest has the addresses that it shares with other members. The
	// programs also set it when they see another member announce one of those addresses.
	Hidden bool
	// Informed means that this host knows the flows of all members, either from Tables.Know or because its own member
	// was visible until now. An unknown flow is then a new one, which a switch may have directed here. Without
	// Informed, a packet that reaches a hidden guest directly was misaddressed, and its flow may be of any age.
	Informed bool
	// Asleep means that the guest is the paused standby of a protected guest. The programs then do nothing.
	Asleep bool
	// Silent is the idle time after which a datagram starts a new flow. Clients reuse ports, so without this limit an
	// old member would keep receiving some new flows forever. Zero means no limit.
	Silent time.Duration
}

// groupID returns a checksum that is equal for guests with the same members, member numbers and slot function.
func (g Guest) groupID() (sum [4]uint8) {
	text := fmt.Sprint(g.ByClient, g.NICs[0].Members)
	binary.BigEndian.PutUint32(sum[:], crc32.ChecksumIEEE([]byte(text)))
	return sum
}

func (s Split) check() error {
	for i := range Slots {
		if m := max(s.Owner[i], s.Prev[i]); m >= MaxMembers {
			return fmt.Errorf("slot %d belongs to member %d; there are at most %d members", i, m, MaxMembers)
		}
	}
	return nil
}

func (g Guest) check() error {
	if g.Member < 0 || g.Member >= MaxMembers {
		return fmt.Errorf("member %d: there are at most %d", g.Member, MaxMembers)
	}
	if len(g.NICs) == 0 {
		return errors.New("the guest has no network card")
	}
	for _, n := range g.NICs {
		if len(n.Members) > MaxMembers || g.Member >= len(n.Members) {
			return fmt.Errorf("%s: addresses of %d members, but this one is number %d of at most %d",
				n.Tap, len(n.Members), g.Member, MaxMembers)
		}
		for i, mac := range n.Members {
			if len(mac) != 6 {
				return fmt.Errorf("%s: member %d has no Ethernet address: %q", n.Tap, i, mac)
			}
		}
		if n.MAC.String() != n.Members[g.Member].String() {
			return fmt.Errorf("%s has the address %s, and member %d has %s",
				n.Tap, n.MAC, g.Member, n.Members[g.Member])
		}
	}
	return nil
}
