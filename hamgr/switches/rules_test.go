package switches

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
)

func (b Bits) fit(v uint16) bool { return v&b.Mask == b.Value }

// give returns where a switch sends a frame that is addressed to the visible member.
func (r Rules) give(heard string, source, target, client uint16) string {
	for _, one := range r.Rules {
		if one.Heard == heard && one.SourcePort.fit(source) && one.TargetPort.fit(target) &&
			one.SourceAddress.fit(client) {
			return one.Member
		}
	}
	return heard
}

// macs returns the MAC addresses of several members on two networks.
func macs(members int) (all [][]string) {
	for network := range 2 {
		var one []string
		for m := range members {
			one = append(one, fmt.Sprintf("52:54:00:00:%02x:%02x", network, m))
		}
		all = append(all, one)
	}
	return all
}

// TestRulesFollowSlots checks that a switch sends each flow to the same member as the taps would, in both directions
// and for any slot owners.
func TestRulesFollowSlots(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 28))
		members := 2 + random.IntN(3)
		g := Group{Heard: random.IntN(members), MACs: macs(members), ByClient: seed%4 == 0}
		for range steer.Slots {
			g.Slots = append(g.Slots, random.IntN(members))
		}

		rules := g.Rules()
		for bits := range uint16(1 << 10) { // the five relevant bits of each port
			a, b := bits&31|uint16(random.Uint32())&^31, bits>>5|uint16(random.Uint32())&^31
			client := uint16(random.Uint32())
			slot := (a ^ b) >> 1 & 15
			if g.ByClient {
				slot = client & 15
			}
			for network, macs := range g.MACs {
				ports := [][2]uint16{{a, b}, {b, a}}[network]
				got, want := rules.give(macs[g.Heard], ports[0], ports[1], client), macs[g.Slots[slot]]
				if got != want {
					t.Fatalf("seed %d: slots %v, heard %d: ports %d and %d, client %d: %s, want %s",
						seed, g.Slots, g.Heard, ports[0], ports[1], client, got, want)
				}
			}
		}
	}
}

// TestSentOn checks that a switch recognises the frames that the taps have forwarded.
func TestSentOn(t *testing.T) {
	if SentOn != steer.Detour {
		t.Errorf("%x, and at the taps %x", SentOn, steer.Detour)
	}
}

// TestFewRules checks that few rules are generated, because switches have little space for masked rules.
func TestFewRules(t *testing.T) {
	owned := func(slots ...int) []int {
		all := make([]int, steer.Slots)
		for _, s := range slots {
			all[s] = 1
		}
		return all
	}

	for _, c := range []struct {
		what             string
		slots            []int
		ports, byAddress int
	}{
		{"none", owned(), 0, 0},
		{"all", owned(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15), 1, 1},
		{"the upper half", owned(8, 9, 10, 11, 12, 13, 14, 15), 2, 1},
		{"each second one", owned(1, 3, 5, 7, 9, 11, 13, 15), 2, 1},
		{"a quarter", owned(4, 5, 6, 7), 4, 1},
		{"three quarters", owned(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11), 4, 2},
		{"one", owned(5), 16, 1},
	} {
		for byClient, want := range map[bool]int{false: c.ports, true: c.byAddress} {
			g := Group{Slots: c.slots, MACs: macs(2)[:1], ByClient: byClient}
			if r := g.Rules(); len(r.Rules) != want {
				t.Errorf("%s, by client: %v: %d rules, want %d: %v", c.what, byClient, len(r.Rules), want, r.Rules)
			}
		}
	}
}

// TestOpen checks that an invalid switch address is rejected, with the valid forms.
func TestOpen(t *testing.T) {
	for _, c := range []struct {
		config Config
		want   string
	}{
		{Config{Kind: "openvswitch", Address: "tcp:10.0.0.9:6653"}, ""},
		{Config{Kind: "openvswitch", Address: "tcp:[fd00::9]:6653"}, ""},
		{Config{Kind: "openvswitch", Address: "br-lan"}, ""},
		{Config{Kind: "openvswitch", Address: "ssl:10.0.0.9:6653", Key: "/k", Certificate: "/c", CA: "/a"}, ""},
		{Config{Kind: "cisco", Address: "tcp:10.0.0.9:6653"}, `unknown switch kind "cisco"; use openvswitch`},
		{Config{Kind: "openvswitch"}, `address: "" is not a valid Open vSwitch address; use tcp:10.0.0.9:6653, ssl:10.0.0.9:6653, or the name of a bridge on this host`},
		{Config{Kind: "openvswitch",
			Address: "tcp:10.0.0.9"}, `address: "tcp:10.0.0.9" is not a valid Open vSwitch address; use tcp:10.0.0.9:6653, ssl:10.0.0.9:6653, or the name of a bridge on this host`},
		{Config{Kind: "openvswitch",
			Address: "--help"}, `address: "--help" is not a valid Open vSwitch address; use tcp:10.0.0.9:6653, ssl:10.0.0.9:6653, or the name of a bridge on this host`},
		{Config{Kind: "openvswitch", Address: "ssl:10.0.0.9:6653", Key: "/k", CA: "/a"},
			`certificate: "" is not an absolute path; ssl: needs key, certificate and ca`},
		{Config{Kind: "openvswitch", Address: "tcp:10.0.0.9:6653", Key: "/k"},
			"key, certificate and ca require an address that starts with ssl"},
	} {
		_, err := c.config.Open()
		if got := fmt.Sprint(err); got != c.want && (err != nil || c.want != "") {
			t.Errorf("%+v: %s, want %s", c.config, got, c.want)
		}
	}
}
