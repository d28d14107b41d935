package testbed

import (
	"context"
	"errors"
	"fmt"
	"time"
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

// noDetour is a routing rule that precedes hamgr's, and keeps a host's cluster traffic on the management network.
// hamgr would move its own rules ahead of any other priority.
const noDetour = " priority 0 to 10.77.0.0/24 table main"

// dropEarlierRules deletes the rules that hamgr may still have at that priority after a Reconnect. It adds them again,
// behind noDetour.
const dropEarlierRules = "while ip rule del priority 0 table 740007400 2>/dev/null; do :; done"

// CutOff isolates a host from the cluster, but not from the guests' clients. Pulling its management cable is not enough,
// because hamgr would continue on the guests' network. The host's second heartbeats still arrive.
func (b *Bed) CutOff(ctx context.Context, host string) error {
	if text, err := b.Run(ctx, host, "ip rule add"+noDetour+" && "+dropEarlierRules); err != nil {
		return fmt.Errorf("cut off %s: %w: %s", host, err, text)
	}
	return b.Host(host).Cut("mgmt")
}

// Reconnect reverts CutOff.
func (b *Bed) Reconnect(ctx context.Context, host string) error {
	if err := b.Host(host).Heal("mgmt"); err != nil {
		return err
	}
	if text, err := b.Run(ctx, host, "ip rule del"+noDetour); err != nil {
		return fmt.Errorf("reconnect %s: %w: %s", host, err, text)
	}
	return nil
}

// CutManagementSwitch takes the carrier from the management interfaces of all nodes.
func (b *Bed) CutManagementSwitch() (err error) {
	for _, host := range b.hosts {
		err = errors.Join(err, b.Host(host).Cut("mgmt"))
	}
	return err
}

// HealManagementSwitch reverts CutManagementSwitch.
func (b *Bed) HealManagementSwitch() (err error) {
	for _, host := range b.hosts {
		err = errors.Join(err, b.Host(host).Heal("mgmt"))
	}
	return err
}

// detourRules succeeds on a host that sends its traffic for any node over the second network.
const detourRules = "ip rule | grep -q ' to 10.77.* lookup 7400'"

// AwaitNoDetours waits until all nodes have returned to the management network.
func (b *Bed) AwaitNoDetours(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 11*time.Minute)
	defer cancel()
	for _, host := range b.hosts {
		if _, err := b.Run(ctx, host, "while "+detourRules+"; do sleep 1; done"); err != nil {
			return fmt.Errorf("wait for %s to leave the second network: %w", host, err)
		}
	}
	return nil
}
