package main

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// This file disturbs a guest or its host during a command. The procedures that use it are in overlapjobs.go.
//
// A stop or reboot must be carried out regardless. Any other command may fail, and is then repeated as an operator
// would. If it reports success, its result must last.

// disturbances cut the power of the guest's host, move the guest, or restart the daemon of its host.
var disturbances = []string{"power-off", "move", "restart"}

// overlap starts a command, causes a disturbance once begun has returned, and calls finish. It returns the command's
// error separately from the test's.
func (c *cluster) overlap(
	ctx context.Context, g *guest, disturbance string, command, begun, finish func() error,
) (commandErr, err error) {
	host, backup, other := g.host, g.backup, c.hostOf(g, "other")
	before, err := query[apiv1.Status](ctx, c, other, "status")
	if err == nil && disturbance == "power-off" {
		err = c.eachGuest(ctx, func(ctx context.Context, g *guest) error {
			defer func() { g.nextBackup = "" }() // The host returns before the guests have new replicas.
			return c.predict(ctx, g, host)
		})
	}
	if err != nil {
		return nil, err
	}
	result := make(chan error, 1)
	go func() { result <- command() }()
	disturb := func() error {
		switch disturbance {
		case "power-off":
			return c.whileOff(ctx, host, func() error { return c.awaitInterruption(ctx, before, host) })
		case "restart":
			return c.restartDaemon(ctx, host)
		}
		g.host = backup
		if c.sh(ctx, other, "hamgr move %s %s", g.name, backup) != nil {
			g.host = "" // hamgr may refuse to move a guest that is busy.
		}
		return nil
	}
	err = inOrder(begun, disturb, finish)
	return <-result, err
}
