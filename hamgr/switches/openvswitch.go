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
		n, _ = strconv.Atoi(m[1]) // The patterns capture only digits.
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
