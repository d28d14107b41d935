package testbed

import (
	"context"
	"fmt"
)

// LimitLink limits what a host sends on the cluster network. The rate has tc's syntax, such as 1gbit, and an empty rate
// removes the limit. UDP has its own queue, so that heartbeats do not wait behind checkpoints. On real hosts, fq_codel
// has that effect.
func (b *Bed) LimitLink(ctx context.Context, host, rate string) error {
	script := "tc qdisc del dev eth0 root"
	if rate != "" {
		script = `set -e; tc qdisc add dev eth0 root handle 1: htb default 2
tc class add dev eth0 parent 1: classid 1:2 htb rate "$1" burst 128k cburst 128k quantum 65536
tc class add dev eth0 parent 1: classid 1:3 htb rate "$1" quantum 65536
tc filter add dev eth0 parent 1: protocol ip u32 match ip protocol 17 0xff flowid 1:3`
	}
	if text, err := b.Run(ctx, host, script, rate); err != nil {
		return fmt.Errorf("limit the link of %s to %q: %w: %s", host, rate, err, text)
	}
	return nil
}
