package detour

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestWhichLinkLeadsToASecondAddress(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.sh("ip route add 10.99.0.2 via 10.78.0.9")
	link, err := netlink.LinkByName("eth1")
	check.Must(t, err)
	routed, other := link.Attrs().Index, 99
	on := func(index int, ip string, bits int) netlink.Addr {
		return netlink.Addr{LinkIndex: index, IPNet: &net.IPNet{IP: net.ParseIP(ip).To4(), Mask: net.CIDRMask(bits, 32)}}
	}
	const own, peer = "10.78.0.1", "10.78.0.2"
	for name, c := range map[string]struct {
		to        string
		addresses []netlink.Addr
		want      int
		err       error
	}{
		"routing leads away":            {peer, []netlink.Addr{on(other, own, 24)}, other, nil},
		"another address in the subnet": {peer, []netlink.Addr{on(other, "10.78.0.5", 24)}, routed, nil},
		"peer outside the subnet":       {peer, []netlink.Addr{on(other, own, 32)}, routed, nil},
		"address on two links":          {peer, []netlink.Addr{on(other, own, 24), on(routed, own, 24)}, routed, nil},
		"subnet without a route":        {"10.78.1.2", []netlink.Addr{on(other, own, 16)}, other, nil},
		"no subnet and no route":        {"10.78.1.2", nil, 0, unix.ENETUNREACH},
		"router":                        {"10.99.0.2", nil, 0, ErrRouted},
		"other IP version":              {"::1", nil, 0, ErrRouted},
	} {
		got, err := p.a.routing.linkTo(netip.MustParseAddr(c.to), c.addresses)
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got link %d and %v, want %d and %v", name, got, err, c.want, c.err)
		}
	}
}

func TestPriorityPrecedesOnlyForeignRules(t *testing.T) {
	for name, c := range map[string]struct {
		table, priority, want int
		overruled             string
	}{
		"later rule":          {100, 1000, rulePriority, ""},
		"same priority":       {100, rulePriority, rulePriority - 1, ""},
		"priority 1":          {100, 1, 0, ""},
		"priority 0":          {100, 0, 0, "priority 0, table 100"},
		"local table":         {unix.RT_TABLE_LOCAL, 0, rulePriority, ""},
		"first hamgr table":   {tableBase + 1, 0, rulePriority, ""},
		"last hamgr table":    {tableBase + maxRulePort, 0, rulePriority, ""},
		"just below hamgr's":  {tableBase, 5, 4, ""},
		"just beyond hamgr's": {tableBase + maxRulePort + 1, 5, 4, ""},
	} {
		got, overruled := choosePriority([]netlink.Rule{
			{Table: c.table, Priority: c.priority}, {Table: unix.RT_TABLE_MAIN, Priority: 32766},
		})
		if got != c.want || overruled != c.overruled {
			t.Errorf("%s: got %d and %q, want %d and %q", name, got, overruled, c.want, c.overruled)
		}
	}
}

func TestRejectedRuleChangesAreReported(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.Enter()
	invalid := selector{protocol: unix.IPPROTO_TCP, source: *netlink.NewRulePortRange(2, 1)}
	err := p.a.routing.applyRules(map[selector]bool{invalid: true})
	if err == nil || !strings.Contains(err.Error(), "add a routing rule") {
		t.Errorf("got %v for an invalid port range, want a failure to add the rule", err)
	}

	p.a.sh("ip rule add priority 80 fwmark 5 unreachable table 740007400 protocol static")
	err = p.a.routing.applyRules(nil)
	p.a.sh("ip rule del priority 80")
	if err == nil || !strings.Contains(err.Error(), "remove a routing rule") {
		t.Errorf("got %v for another program's rule, want a failure to remove it", err)
	}
}

func TestTCPRulesExemptTrialsUnlessTheFirstNetworkIsDown(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.Enter()
	r := p.a.routing.find(Peer{First: p.b.cfg.First, Second: p.b.cfg.Second})
	for down, ofTrials := range map[bool]string{false: "eth0", true: "eth1"} {
		r.active, r.down = true, down
		check.Must(t, p.a.routing.apply([]route{r}))
		p.wantDevice("eth1", "ipproto tcp sport 1024 dport 7400")
		p.wantDevice("eth1", "ipproto tcp sport 40000 dport 7400")
		p.wantDevice(ofTrials, "ipproto tcp sport 7401 dport 7400")
	}
}

func TestRulesMoveNoFurtherAheadFromTheFloor(t *testing.T) {
	for name, c := range map[string]struct {
		own, foreign, want int
		overruled          string
	}{
		"above the floor":   {33, 32, 31, ""},
		"at the floor":      {32, 31, 32, "priority 31, table 100"},
		"below the floor":   {4, 3, 4, "priority 3, table 100"},
		"the rule has gone": {32, 1000, rulePriority, ""},
	} {
		got, overruled := choosePriority([]netlink.Rule{
			{Table: 100, Priority: c.foreign}, {Table: tableBase + 7400, Priority: c.own},
		})
		if got != c.want || overruled != c.overruled {
			t.Errorf("%s: got %d and %q, want %d and %q", name, got, overruled, c.want, c.overruled)
		}
	}
}

// A VPN client adds two rules without a priority, and relies on the second preceding the first, so that the local
// networks bypass the tunnel. Each restart of the client ends before the next repair.
func TestRestartsOfAVPNKeepTheOrderOfItsRules(t *testing.T) {
	for name, restarts := range map[string]int{"30 restarts": 30, "control: 3 restarts": 3} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, ipv4)
			const rules = "ip rule %[1]s not fwmark 51820 table 51820; ip rule %[1]s table main suppress_prefixlength 0"
			p.a.sh("ip link add vpn0 up type veth peer name vpn1; ip link set vpn1 up; ip route add default dev vpn0 table 51820")
			repair := func() {
				p.a.Enter()
				r := p.a.routing.find(Peer{First: p.b.cfg.First, Second: p.b.cfg.Second})
				check.Must(t, p.a.routing.apply([]route{r}))
			}
			repair()
			p.a.sh(rules, "add")
			for range restarts {
				repair()
				p.a.sh(rules, "del")
				p.a.sh(rules, "add")
			}
			repair()
			if got := p.a.sh("ip route get 10.77.0.9"); !strings.Contains(got, "dev eth0") {
				t.Errorf("got the route %q to a neighbour, want eth0:\n%s", got, p.a.sh("ip rule"))
			}
			if got := p.a.routing.overruled; (got != "") != (restarts == 30) {
				t.Errorf("got %q as the rule that precedes hamgr's, want one only after many restarts", got)
			}
		})
	}
}
