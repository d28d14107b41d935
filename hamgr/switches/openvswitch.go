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

// openVSwitch is a bridge of Open vSwitch's, on this host or another. Its flows are OpenFlow's.
type openVSwitch struct {
	address string
	tls     []string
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
		return nil, fmt.Errorf("address: %q is not a valid Open vSwitch address; use tcp:10.0.0.9:6653, ssl:10.0.0.9:6653, or the name of a bridge on this host", c.Address)
	}
	if !remote || proto != "ssl" {
		if c.Key+c.Certificate+c.CA != "" {
			return nil, errors.New("key, certificate and ca require an address that starts with ssl")
		}
		return o, nil
	}
	for _, f := range []struct{ key, path, option string }{{"key", c.Key, "-p"}, {"certificate", c.Certificate, "-c"}, {"ca", c.CA, "-C"}} {
		if !filepath.IsAbs(f.path) {
			return nil, fmt.Errorf("%s: %q is not an absolute path; ssl: needs key, certificate and ca", f.key, f.path)
		}
		o.tls = append(o.tls, f.option, f.path)
	}
	return o, nil
}

// ovsPrefix is what ovs-ofctl puts before a message.
var ovsPrefix = regexp.MustCompile(`(?m)^(ovs-ofctl: |[0-9TZ:-]+\|\d+\|\w+\|\w+\|)`)

// run runs ovs-ofctl with OpenFlow 1.4, the first one in which several changes can be one.
func (o openVSwitch) run(ctx context.Context, input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ovsTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, "ovs-ofctl", slices.Concat([]string{"-O", "OpenFlow14"}, o.tls, args)...)
	var out, said strings.Builder
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(input), &out, &said
	c.WaitDelay = time.Second
	err := c.Run()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		err = errors.New("ovs-ofctl is not installed on this host; on Debian it is in openvswitch-common")
	case ctx.Err() != nil:
		err = errors.New("timed out")
	case strings.Contains(said.String(), "version negotiation failed"):
		err = errors.New("it does not support OpenFlow 1.4; add OpenFlow14 to the protocols of the bridge")
	case err != nil:
		text := ovsPrefix.ReplaceAllString(strings.TrimSpace(said.String()), "")
		err = errors.New(cmp.Or(strings.ReplaceAll(text, "\n", "; "), err.Error()))
	}
	if err != nil {
		return "", fmt.Errorf("Open vSwitch %s: %w", o.address, err)
	}
	return out.String(), nil
}

var (
	ovsMost   = regexp.MustCompile(`max_entries=(\d+)`)
	ovsActive = regexp.MustCompile(`active=(\d+)`)
)

func (o openVSwitch) Check(ctx context.Context, r Rules) error {
	var found [2]int // of the first table, which decides first
	for i, ask := range []struct {
		command string
		number  *regexp.Regexp
	}{{"dump-table-features", ovsMost}, {"dump-tables", ovsActive}} {
		text, err := o.run(ctx, "", ask.command, o.address)
		if err != nil {
			return err
		}
		if m := ask.number.FindStringSubmatch(text); m != nil {
			found[i], _ = strconv.Atoi(m[1])
		}
	}
	if needed := len(ovsFlows(r)); found[1]+needed > found[0] {
		return fmt.Errorf("Open vSwitch %s: its first table is limited to %d flows; %d are in use, and the group needs %d", o.address, found[0], found[1], needed)
	}
	return nil
}

// ovsCookie marks the flows of a group. All of hamgr's begin with the same two octets.
func ovsCookie(group string) string {
	hash := sha256.Sum256([]byte(group))
	return fmt.Sprintf("cookie=0x4841%012x", binary.BigEndian.Uint64(hash[:])>>16)
}

func (o openVSwitch) Replace(ctx context.Context, group string, r Rules) error {
	var b strings.Builder
	fmt.Fprintf(&b, "delete %s/-1\n", ovsCookie(group))
	for _, f := range ovsFlows(r) {
		fmt.Fprintf(&b, "add %s,hard_timeout=%d,%s\n", ovsCookie(group), Lifetime/time.Second, f)
	}
	_, err := o.run(ctx, b.String(), "--bundle", "add-flows", o.address, "-")
	return err
}

// ovsFlows come before what people usually have in the first table. Who has a higher priority there wants it so.
func ovsFlows(r Rules) (flows []string) {
	heard := map[string]bool{}
	for _, one := range r.Rules {
		if !heard[one.Heard] {
			heard[one.Heard] = true
			flows = append(flows, fmt.Sprintf("priority=40002,dl_dst=%s,dl_src=%x:%x:%x:%x:00:00/ff:ff:ff:ff:00:00,actions=NORMAL",
				one.Heard, SentOn[0], SentOn[1], SentOn[2], SentOn[3]))
			for _, a := range r.Own {
				match := "ip,nw_dst="
				if a.Is6() {
					match = "ipv6,ipv6_dst="
				}
				flows = append(flows, fmt.Sprintf("priority=40001,dl_dst=%s,%s%s,actions=NORMAL", one.Heard, match, a))
			}
		}
		for _, proto := range []string{"tcp", "udp", "tcp6", "udp6"} {
			match := ""
			if b := one.SourceAddress; b.Mask != 0 && strings.HasSuffix(proto, "6") {
				match = fmt.Sprintf("ipv6_src=::%x/::%x,", b.Value, b.Mask)
			} else if b.Mask != 0 {
				match = fmt.Sprintf("nw_src=0.0.%d.%d/0.0.%d.%d,", b.Value>>8, b.Value&255, b.Mask>>8, b.Mask&255)
			}
			if s, t := one.SourcePort, one.TargetPort; s.Mask|t.Mask != 0 {
				match = fmt.Sprintf("tp_src=%#x/%#x,tp_dst=%#x/%#x,", s.Value, s.Mask, t.Value, t.Mask)
			}
			flows = append(flows, fmt.Sprintf("priority=40000,%s,dl_dst=%s,ip_frag=no,%sactions=mod_dl_dst:%s,NORMAL", proto, one.Heard, match, one.Member))
		}
	}
	return flows
}

func (o openVSwitch) Rules(ctx context.Context, group string) (r Rules, err error) {
	text, err := o.run(ctx, "", "--no-stats", "--no-names", "dump-flows", o.address, ovsCookie(group)+"/-1")
	if err != nil {
		return r, err
	}
	for line := range strings.Lines(text) {
		var one Rule
		for _, field := range strings.FieldsFunc(line, func(c rune) bool { return c == ',' || c == ' ' || c == '\n' }) {
			key, value, _ := strings.Cut(field, "=")
			value, mask, _ := strings.Cut(value, "/")
			switch key {
			case "dl_dst":
				one.Heard = value
			case "nw_dst", "ipv6_dst":
				if a, err := netip.ParseAddr(value); err == nil && !slices.Contains(r.Own, a) {
					r.Own = append(r.Own, a)
				}
			case "tp_src":
				one.SourcePort = Bits{ovsPort(value), ovsPort(mask)}
			case "tp_dst":
				one.TargetPort = Bits{ovsPort(value), ovsPort(mask)}
			case "nw_src", "ipv6_src":
				one.SourceAddress = Bits{ovsAddress(value), ovsAddress(mask)}
			case "actions":
				if mac, ok := strings.CutPrefix(value, "set_field:"); ok {
					one.Member = strings.TrimSuffix(mac, "->eth_dst")
				}
			}
		}
		if one.Member != "" && !slices.Contains(r.Rules, one) { // it is there for each protocol
			r.Rules = append(r.Rules, one)
		}
	}
	return r, nil
}

func ovsPort(text string) uint16 {
	v, _ := strconv.ParseUint(text, 0, 16) // what it cannot read is not hamgr's
	return uint16(v)
}

func ovsAddress(text string) uint16 {
	a, _ := netip.ParseAddr(text)
	b := a.As16()
	return binary.BigEndian.Uint16(b[14:])
}
