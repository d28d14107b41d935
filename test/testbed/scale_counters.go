package testbed

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var counted = regexp.MustCompile(`packets (\d+)`)

// Stateless returns how many packets a firewall has dropped because it did not know their flow.
func (b *Bed) Stateless(ctx context.Context, host, guest string) (int, error) {
	text, err := b.inGuest(ctx, host, guest, "/usr/sbin/nft", "list", "counter", "inet", "firewall", "stateless")
	if err != nil {
		return 0, err
	}
	found := counted.FindStringSubmatch(text)
	if found == nil {
		return 0, fmt.Errorf("no counter of %s in %q", guest, text)
	}
	return strconv.Atoi(found[1])
}

// Tracked returns how many flows a firewall tracks.
func (b *Bed) Tracked(ctx context.Context, host, guest string) (int, error) {
	text, err := b.inGuest(ctx, host, guest, "/usr/bin/cat", "/proc/sys/net/netfilter/nf_conntrack_count")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(text))
}
