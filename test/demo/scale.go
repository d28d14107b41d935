package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// replace shows how a firewall is replaced while clients talk through it.
func (d demo) replace(ctx context.Context, b *testbed.Bed) (verdict, err error) {
	if err := b.StartFirewall(ctx, say); err != nil {
		return nil, err
	}
	r, err := b.ReplaceFirewall(ctx, testbed.FirewallLoad(uint64(time.Now().UnixNano())), say,
		func(text string) { fmt.Print("  ", text) }, func() error { return nil })
	if err != nil {
		return nil, err
	}
	picture := filepath.Join(d.out, "flows.svg")
	if err := r.Draw(picture); err != nil {
		return nil, err
	}
	c := r.Clients
	say(fmt.Sprintf(
		"%d flows were made: %d connections broken, %d not made, %d datagrams without an answer; "+
			"%d packets at a firewall that did not know their flow",
		c.Made, c.Broken, c.NotMade, c.Unanswered, r.Wrong))
	fmt.Printf("\n%s has the flows of both firewalls\n", picture)
	return r.Verdict(), nil
}
