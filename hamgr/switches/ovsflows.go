package switches

import (
	"fmt"
	"strings"
)

// ovsFlows converts rules to flows. Their priorities are above OpenFlow's default, so they override ordinary flows,
// but an administrator can still override them. The two higher priorities exempt frames from the rules: those that a
// host has already forwarded, and those for the front member's own addresses.
func ovsFlows(r Rules) (flows []string) {
	seen := map[string]bool{}
	for _, rule := range r.Rules {
		if !seen[rule.Heard] { // the exemptions are needed once for each MAC address of the front member
			seen[rule.Heard] = true
			flows = append(flows, fmt.Sprintf(
				"priority=40002,dl_dst=%s,dl_src=%x:%x:%x:%x:00:00/ff:ff:ff:ff:00:00,actions=NORMAL",
				rule.Heard, SentOn[0], SentOn[1], SentOn[2], SentOn[3]))
			for _, a := range r.Own {
				match := "ip,nw_dst="
				if a.Is6() {
					match = "ipv6,ipv6_dst="
				}
				flows = append(flows, fmt.Sprintf("priority=40001,dl_dst=%s,%s%s,actions=NORMAL", rule.Heard, match, a))
			}
		}

		for _, proto := range []string{"tcp", "udp", "tcp6", "udp6"} {
			match := ""
			if b := rule.SourceAddress; b.Mask != 0 && strings.HasSuffix(proto, "6") {
				match = fmt.Sprintf("ipv6_src=::%x/::%x,", b.Value, b.Mask)
			} else if b.Mask != 0 {
				match = fmt.Sprintf("nw_src=0.0.%d.%d/0.0.%d.%d,", b.Value>>8, b.Value&255, b.Mask>>8, b.Mask&255)
			}
			if s, t := rule.SourcePort, rule.TargetPort; s.Mask|t.Mask != 0 {
				match = fmt.Sprintf("tp_src=%#x/%#x,tp_dst=%#x/%#x,", s.Value, s.Mask, t.Value, t.Mask)
			}
			flows = append(flows, fmt.Sprintf("priority=40000,%s,dl_dst=%s,ip_frag=no,%sactions=mod_dl_dst:%s,NORMAL",
				proto, rule.Heard, match, rule.Member))
		}
	}

	return flows
}
