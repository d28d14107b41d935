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
// Flows are hashed into 16 slots, and a new flow goes to the member that owns its slot. The hash is bits 1 to 4 of the
// XOR of the two ports. It skips bit 0 because Linux clients prefer even ports. Guest.ByClient selects another hash.
//
// All members have the same IP addresses, so only one of them is visible to the network, and receives the frames that
// switches do not distribute. The others are hidden. A hidden member's ARP and neighbour discovery messages about the
// shared addresses are dropped, but it can still resolve other addresses.
//
// The kernel keeps the programs and tables for as long as the tap exists. They work without a process, and a new
// process finds them with Open. The package has no goroutines.
//
// The programs are in steer.c. program.go loads them, and bpfmaps.go describes their BPF maps.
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

// ErrNone means "not attached": Open returns it for taps that have no steering programs.
var ErrNone = errors.New("flows are not tracked there")

// Guest describes one member of a group. Members are numbered from 0.
type Guest struct {
	Member int
	// ByClient computes a flow's slot from the client's address instead of the ports. Use it for NAT, which rewrites
	// the ports. Set NIC.Divided only on the interfaces that face the clients then.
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
	// Divided enables load distribution on this NIC: its frames are forwarded to the member that has their flow.
	// Without it, all frames go to this guest, as they should on the outside interface of a NAT.
	Divided bool
}

// Split is the configuration of a member's programs that can change while they run: the owner of each slot, and the
// member's own mode.
type Split struct {
	// Owner is the member that receives a slot's new flows. Prev is the slot's previous owner, which may still serve
	// old flows. It receives mid-flow packets of flows that no table contains.
	Owner, Prev [Slots]uint8
	// Hidden keeps the network from learning that this guest has the addresses that it shares with other members. The
	// programs also set it when they see another member announce one of those addresses.
	Hidden bool
	// Informed means that the flow table is complete: it also contains the flows of all other members. That is so after
	// they were imported with Tables.Know, and if this member was the visible one until now.
	//
	// It matters when a hidden member directly receives a datagram, or a mid-flow packet, of an unknown flow. With a
	// complete table, the flow must be new, and goes to the slot's Owner. Otherwise it may be old, and goes to Prev.
	Informed bool
	// Asleep disables the programs, so that all frames pass. It is set on the standby of a protected guest.
	Asleep bool
	// Silent is the idle timeout for flows without an explicit end, such as UDP. A later packet starts a new flow.
	// Clients reuse ports, so without a timeout an old member would keep receiving some new flows forever. Zero means
	// no timeout.
	Silent time.Duration
}

// groupID returns a checksum that is equal for guests with the same members, member numbers and slot function.
func (g Guest) groupID() (sum [4]uint8) {
	text := fmt.Sprint(g.ByClient, g.NICs[0].Members)
	binary.BigEndian.PutUint32(sum[:], crc32.ChecksumIEEE([]byte(text)))
	return sum
}

// check validates the member numbers against MaxMembers, because a Split does not know the size of its group. The
// programs deliver a frame locally if its member does not exist.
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
		if len(n.Members) > MaxMembers {
			return fmt.Errorf("%s: %d members exceed the limit of %d", n.Tap, len(n.Members), MaxMembers)
		}
		if g.Member >= len(n.Members) {
			return fmt.Errorf("%s: member %d is not among the %d members", n.Tap, g.Member, len(n.Members))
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
