package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// lingerPort is open while the guest's shutdown waits for the test. Sending a byte lets the shutdown continue.
const lingerPort = ":7081"

// linger makes the guest's next shutdown wait for the test.
func (c *cluster) linger(ctx context.Context, g *guest) error {
	return errors.Join(g.expectBoot(), c.ask(ctx, g, "/linger", new(any)))
}

// knock fails unless the guest's shutdown waits for the test. Any text lets the shutdown continue.
func (c *cluster) knock(ctx context.Context, g *guest, text string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := c.dial(ctx, "tcp", g.addr+lingerPort)
	if err != nil {
		return fmt.Errorf("%s is not shutting down", g.name)
	}
	_, err = conn.Write([]byte(text))
	return errors.Join(err, conn.Close())
}

func (c *cluster) awaitShutdown(ctx context.Context, g *guest) error {
	return c.eventually(ctx, func() error { return c.knock(ctx, g, "") })
}

// finishShutdown lets the guest's shutdown continue, and waits until it is off. If mayBoot is set, a boot ends the wait
// too.
func (c *cluster) finishShutdown(ctx context.Context, g *guest, mayBoot bool) error {
	return c.eventually(ctx, func() error {
		_ = c.knock(ctx, g, "x") // A failover may have booted the guest, or undone the beginning of its shutdown.
		p, err := c.protection(ctx, g)
		if err != nil || p.Phase == core.Off {
			return err
		}
		if mayBoot && c.hasBooted(ctx, g) {
			return nil
		}
		return fmt.Errorf("%s has not shut down, and is %s", g.name, p.Phase)
	})
}

// hasBooted reports whether the guest responds, and has booted since the last check.
func (c *cluster) hasBooted(ctx context.Context, g *guest) bool {
	var state server.DiskState
	return c.askOnce(ctx, g, "/disk", &state) == nil && state.Boot != g.lastBoot
}
