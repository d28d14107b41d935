package main

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/config"
)

// recheckTimeout limits a second request to a daemon that did not respond or had no leader.
const recheckTimeout = 2 * time.Second

// adviseOnWaitingGuests explains how to release this host's guests, if its daemon is down or cannot reach a leader.
func (a *app) adviseOnWaitingGuests() {
	ctx, cancel := context.WithTimeout(context.Background(), recheckTimeout)
	defer cancel()
	if s, err := a.Client().Status(ctx); err == nil && s.Leader != "" { // the problem was temporary
		return
	}
	cfg, _ := config.Load(config.DefaultPath, "") // After an error, cfg still has the default data directory.
	if names := modifiedGuests(cfg); len(names) > 0 {
		fmt.Fprintln(a.ErrOut, "  journalctl -u hamgr shows the cause. Until it is fixed, "+agent.ReleaseAdvice(names))
	}
}
