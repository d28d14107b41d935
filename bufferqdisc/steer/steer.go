// Package steer divides the flows of a network function between several guests, its members. A flow stays with the member that got
// its first packet, whatever is decided later about new ones: nobody else has its state.
//
//	client --> switch --> host of A:  bridge --> [program] --> tap of A --> A
//	                                    ^             |
//	                                    '-------------' a flow of B: the frame gets B's MAC
//
// There are two BPF programs at each tap of a member. One sees what the guest is to get, from other hosts and from its own. It knows the
// flows of this member, and sends on what belongs to another. The other sees what the guest sends, and notes the flows that it begins
// itself. Nothing is encapsulated, and all taps of a guest have the same tables.
//
// A new flow belongs to the owner of its slot. There are 16: the bits 1 to 4 of one port XOR the other's. What else decides is in
// Guest and Split.
//
// A member can be hidden: a copy of another one, with the same addresses, that may not be heard yet. It does not answer who asks for
// these addresses, and does not announce them, but can ask for others.
//
// The kernel keeps programs and tables as long as the tap is there. No process is needed, and a new one finds them by Open. This package has no
// goroutines.
//
// Files: steer.c has the programs, program.go gives them to the kernel, and tables.go is what it keeps for them.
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
	// Slots is by how many new flows are divided.
	Slots = 16
	// MaxMembers is how many guests can be a group.
	MaxMembers = 8
)

// ErrNone means that there are no programs at the taps.
var ErrNone = errors.New("flows are not tracked there")

// Guest is a member of a group. Members have numbers from 0 on.
type Guest struct {
	Member int
	// ByClient: the slot of a flow comes from the client's address, and not from the ports. It is for NAT, where the ports change on the
	// way. Then only NICs on the clients' side are divided.
	ByClient bool
	Host     byte // another one for each host. Frames that it sends on have it in their source address
	NICs     []NIC
}

// NIC is one of a guest's network cards.
type NIC struct {
	Tap     string
	MAC     net.HardwareAddr
	Members []net.HardwareAddr // those of all members on this network, by number
	// Own are addresses that no other member has. What is sent to them is for this guest, and it is heard with them.
	Own []netip.Addr
	// Divided: its frames may be for other members. Else it is only hidden, as the outside of a NAT.
	Divided bool
}

// Split says who gets new flows.
type Split struct {
	// Owner is the member that gets the new flows of a slot. Prev is the one that got them before, and still has old ones. It gets what
	// is in the middle of a flow that nobody knows.
	Owner, Prev [Slots]uint8
	// Hidden: nobody may hear that this guest has the addresses of the others. So it is, too, once another member is heard with them.
	Hidden bool
	// Informed: this host knows the flows of all members, as it was told of them (see Know) or its own was heard until now. What it does not know is new, and
	// perhaps sent here by a switch. Without it, what comes to a hidden
	// guest straight was sent to a wrong address, and may be of any age.
	Informed bool
	// Asleep: the guest is the paused copy of a protected one. The programs do nothing.
	Asleep bool
	// Silent is after how long a datagram begins a new flow. Ports are used again, and without a limit an old member would get some of the
	// new flows for ever. 0: never.
	Silent time.Duration
}

// group is the same for what has the same members, with the same numbers, and counts flows alike.
func (g Guest) group() (sum [4]uint8) {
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
			return fmt.Errorf("%s: addresses of %d members, but this one is number %d of at most %d", n.Tap, len(n.Members), g.Member, MaxMembers)
		}
		for i, mac := range n.Members {
			if len(mac) != 6 {
				return fmt.Errorf("%s: member %d has no Ethernet address: %q", n.Tap, i, mac)
			}
		}
		if n.MAC.String() != n.Members[g.Member].String() {
			return fmt.Errorf("%s has the address %s, and member %d has %s", n.Tap, n.MAC, g.Member, n.Members[g.Member])
		}
	}
	return nil
}
