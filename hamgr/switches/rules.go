package switches

import (
	"math/bits"
	"net/netip"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A scale group is a set of guests (members) that share the same IP addresses. Clients send all frames to one of them,
// the front member (Heard). Each flow is hashed into one of 16 slots, and each slot is assigned to a member. This file
// computes the switch rules that redirect the frames of each slot to its member.

// Rules are the switch rules of one scale group. They match TCP and UDP over IPv4 and IPv6, except fragments, which
// have no ports.
type Rules struct {
	Rules []Rule
	// Own lists the addresses that belong to the front member alone. Packets for them are not redirected.
	Own []netip.Addr
}

// SentOn is the prefix of the source MAC address of frames that a member's host has already forwarded. The switch does
// not redirect these, because the host knows the flow. It repeats a value of package steer, which builds only on Linux.
var SentOn = [4]byte{0x02, 'h', 'a', 's'}

// Rule redirects matching frames from the front member to another member.
type Rule struct {
	Heard, Member string // the frame's destination MAC address, and its replacement
	// A frame matches if all three patterns match. SourceAddress applies to the last 16 bits of the address.
	SourcePort, TargetPort, SourceAddress Bits
}

// Bits is a pattern that matches the numbers n for which n&Mask == Value.
type Bits struct{ Value, Mask uint16 }

// Group describes a scale group, as far as its rules depend on it. Members are identified by their index.
type Group struct {
	Slots []int        // for each slot, the member that receives its new flows
	Heard int          // the front member, to which clients address all frames
	MACs  [][]string   // the members' MAC addresses, for each load-balanced network
	Own   []netip.Addr // see Rules.Own
	// ByClient means that a flow's slot is derived from the client's address instead of the ports.
	ByClient bool
}

// Rules returns the switch rules for the group. To save rules, slots are combined into blocks. A block is the set of
// slots that one Bits pattern matches. A block of half the slots needs two rules, and a quarter needs four. With
// ByClient, each block needs one rule.
func (g Group) Rules() Rules {
	out := Rules{}
	for _, member := range slices.Compact(slices.Sorted(slices.Values(g.Slots))) {
		if member == g.Heard {
			continue
		}
		for _, b := range g.blocks(member) {
			for _, macs := range g.MACs {
				out.Rules = append(out.Rules, g.rules(b, Rule{Heard: macs[g.Heard], Member: macs[member]})...)
			}
		}
	}
	if len(out.Rules) > 0 {
		out.Own = g.Own
	}
	return out
}

// blocks returns the blocks that cover exactly a member's slots with the fewest rules. The blocks may overlap.
func (g Group) blocks(member int) []Bits {
	var memberSlots uint16
	for slot, owner := range g.Slots {
		if owner == member {
			memberSlots |= 1 << slot
		}
	}

	// cover finds the best blocks for a set of slots, by trying each block that contains the first of them. Its
	// results are cached in memo.
	memo := map[uint16][]Bits{0: nil}
	var cover func(uncovered uint16) []Bits
	cover = func(uncovered uint16) (best []Bits) {
		if b, ok := memo[uncovered]; ok {
			return b
		}
		first := uint16(bits.TrailingZeros16(uncovered))
		for mask := range uint16(core.ScaleSlots) {
			block := Bits{first & mask, mask}
			if covered := block.slots(); covered&^memberSlots == 0 { // the block has no other member's slots
				list := append(slices.Clone(cover(uncovered&^covered)), block)
				if best == nil || g.cost(list) < g.cost(best) {
					best = list
				}
			}
		}
		memo[uncovered] = best
		return best
	}

	return cover(memberSlots)
}

// slots returns the slots that b matches, as a bit set.
func (b Bits) slots() (set uint16) {
	for slot := range uint16(core.ScaleSlots) {
		if slot&b.Mask == b.Value {
			set |= 1 << slot
		}
	}
	return set
}

// cost returns the number of rules that the blocks need.
func (g Group) cost(blocks []Bits) (rules int) {
	for _, b := range blocks {
		rules += len(g.rules(b, Rule{}))
	}
	return rules
}

// rules returns the copies of r that match block b. A flow's slot is bits 1 to 4 of the XOR of its two ports. A switch
// cannot compute that, so there is one rule for each value of the source port's masked bits.
func (g Group) rules(b Bits, r Rule) (out []Rule) {
	if g.ByClient {
		r.SourceAddress = b
		return []Rule{r}
	}
	for source := range uint16(core.ScaleSlots) {
		if source&^b.Mask == 0 {
			r.SourcePort, r.TargetPort = Bits{source << 1, b.Mask << 1}, Bits{(source ^ b.Value) << 1, b.Mask << 1}
			out = append(out, r)
		}
	}
	return out
}
