package switches

import (
	"context"
	"encoding/binary"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Rules implements Switch. It parses the output of ovs-ofctl dump-flows, and so reverses ovsFlows.
func (o openVSwitch) Rules(ctx context.Context, group string) (r Rules, err error) {
	text, err := o.run(ctx, "", "--no-stats", "--no-names", "dump-flows", o.address, ovsCookie(group)+"/-1")
	if err != nil {
		return r, err
	}
	for line := range strings.Lines(text) {
		var rule Rule
		for _, field := range strings.FieldsFunc(line, func(c rune) bool { return c == ',' || c == ' ' || c == '\n' }) {
			key, value, _ := strings.Cut(field, "=")
			value, mask, _ := strings.Cut(value, "/")
			switch key {
			case "dl_dst":
				rule.Heard = value
			case "nw_dst", "ipv6_dst":
				if a, err := netip.ParseAddr(value); err == nil && !slices.Contains(r.Own, a) {
					r.Own = append(r.Own, a)
				}
			case "tp_src":
				rule.SourcePort = Bits{ovsPort(value), ovsPort(mask)}
			case "tp_dst":
				rule.TargetPort = Bits{ovsPort(value), ovsPort(mask)}
			case "nw_src", "ipv6_src":
				rule.SourceAddress = Bits{ovsAddress(value), ovsAddress(mask)}
			case "actions":
				if mac, ok := strings.CutPrefix(value, "set_field:"); ok {
					rule.Member = strings.TrimSuffix(mac, "->eth_dst")
				}
			}
		}

		if rule.Member != "" && !slices.Contains(r.Rules, rule) { // each rule has one flow per protocol
			r.Rules = append(r.Rules, rule)
		}
	}

	return r, nil
}

// ovsPort parses a port or a port mask. It returns 0 for text that hamgr cannot have written.
func ovsPort(text string) uint16 {
	v, _ := strconv.ParseUint(text, 0, 16)
	return uint16(v)
}

// ovsAddress returns the last 16 bits of an address or an address mask.
func ovsAddress(text string) uint16 {
	a, _ := netip.ParseAddr(text)
	b := a.As16()
	return binary.BigEndian.Uint16(b[14:])
}
