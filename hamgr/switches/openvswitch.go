package switches

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// openVSwitch is an Open vSwitch bridge on this host or another one. In this file, "flow" means an OpenFlow entry. The
// front member (Rule.Heard) is the guest of a scale group to which clients address all frames.
type openVSwitch struct {
	address string
	tls     []string // the TLS options for ovs-ofctl
}

const ovsTimeout = 5 * time.Second

var ovsBridge = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}$`)

func newOpenVSwitch(c Config) (Switch, error) {
	o := openVSwitch{address: c.Address}
	proto, peer, remote := strings.Cut(c.Address, ":")
	if remote {
		_, err := netip.ParseAddrPort(peer)
		remote = err == nil && (proto == "tcp" || proto == "ssl")
	}
	if !remote && !ovsBridge.MatchString(c.Address) {
		return nil, fmt.Errorf("address: %q is not a valid Open vSwitch address; use tcp:10.0.0.9:6653, "+
			"ssl:10.0.0.9:6653, or the name of a bridge on this host", c.Address)
	}

	if !remote || proto != "ssl" {
		if c.Key+c.Certificate+c.CA != "" {
			return nil, errors.New("key, certificate and ca require an address that starts with ssl")
		}
		return o, nil
	}

	for _, f := range []struct{ key, path, option string }{
		{"key", c.Key, "-p"},
		{"certificate", c.Certificate, "-c"},
		{"ca", c.CA, "-C"},
	} {
		if !filepath.IsAbs(f.path) {
			return nil, fmt.Errorf("%s: %q is not an absolute path; ssl: needs key, certificate and ca", f.key, f.path)
		}
		o.tls = append(o.tls, f.option, f.path)
	}

	return o, nil
}

// ovsPrefix matches the program name or log header at the start of ovs-ofctl's messages.
var ovsPrefix = regexp.MustCompile(`(?m)^(ovs-ofctl: |[0-9TZ:-]+\|\d+\|\w+\|\w+\|)`)

// run runs ovs-ofctl and returns its output. It uses OpenFlow 1.4, the first version with atomic bundles.
func (o openVSwitch) run(ctx context.Context, input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ovsTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, "ovs-ofctl", slices.Concat([]string{"-O", "OpenFlow14"}, o.tls, args)...)
	var out, stderr strings.Builder
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(input), &out, &stderr
	c.WaitDelay = time.Second
	err := c.Run()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		err = errors.New("ovs-ofctl is not installed on this host; on Debian it is in openvswitch-common")
	case ctx.Err() != nil:
		err = errors.New("timed out")
	case strings.Contains(stderr.String(), "version negotiation failed"):
		err = errors.New("it does not support OpenFlow 1.4; add OpenFlow14 to the protocols of the bridge")
	case err != nil:
		text := ovsPrefix.ReplaceAllString(strings.TrimSpace(stderr.String()), "")
		err = errors.New(cmp.Or(strings.ReplaceAll(text, "\n", "; "), err.Error()))
	}
	if err != nil {
		return "", fmt.Errorf("Open vSwitch %s: %w", o.address, err)
	}
	return out.String(), nil
}

var (
	ovsMaxEntries = regexp.MustCompile(`max_entries=(\d+)`)
	ovsActive     = regexp.MustCompile(`active=(\d+)`)
)

// firstNumber runs a command and returns the first number that pattern captures in its output, or 0.
func (o openVSwitch) firstNumber(ctx context.Context, command string, pattern *regexp.Regexp) (n int, err error) {
	text, err := o.run(ctx, "", command, o.address)
	if m := pattern.FindStringSubmatch(text); m != nil {
		n, _ = strconv.Atoi(m[1])
	}
	return n, err
}

// Check compares the rules with the free capacity of the first table, where they would be installed.
func (o openVSwitch) Check(ctx context.Context, r Rules) error {
	limit, err := o.firstNumber(ctx, "dump-table-features", ovsMaxEntries)
	if err != nil {
		return err
	}
	used, err := o.firstNumber(ctx, "dump-tables", ovsActive)
	if err != nil {
		return err
	}
	if needed := len(ovsFlows(r)); used+needed > limit {
		return fmt.Errorf("Open vSwitch %s: its first table is limited to %d flows; %d are in use, "+
			"and the group needs %d", o.address, limit, used, needed)
	}
	return nil
}

// ovsCookie returns the cookie that marks a group's flows. All of hamgr's cookies start with 0x4841 ("HA").
func ovsCookie(group string) string {
	hash := sha256.Sum256([]byte(group))
	return fmt.Sprintf("cookie=0x4841%012x", binary.BigEndian.Uint64(hash[:])>>16)
}

// Replace implements Switch. It deletes the group's flows and adds the new ones in one bundle, which is atomic.
func (o openVSwitch) Replace(ctx context.Context, group string, r Rules) error {
	var b strings.Builder
	fmt.Fprintf(&b, "delete %s/-1\n", ovsCookie(group)) // the mask -1 matches the whole cookie
	for _, f := range ovsFlows(r) {
		fmt.Fprintf(&b, "add %s,hard_timeout=%d,%s\n", ovsCookie(group), Lifetime/time.Second, f)
	}
	_, err := o.run(ctx, b.String(), "--bundle", "add-flows", o.address, "-")
	return err
}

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
