package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file releases guests while their host has no working daemon or no cluster. Protected guests would
// otherwise wait for hamgr, without network access or autostart. The daemon records what it has changed about each
// guest in a protocol.Change, whose field Copied means that another host may have a replica.

const (
	// rescueTimeout limits the release of guests before a failed daemon exits. systemd then restarts it.
	rescueTimeout = 20 * time.Second
	// restartPause delays that exit, and so the next attempt.
	restartPause = time.Second
)

// rescueGuests is called when the daemon exits with the error cause. It releases the guests that cannot be running on
// another host. It returns cause, with advice if any other guests are still waiting.
func rescueGuests(ctx context.Context, cfg config.Config, cause error) error {
	// The guests of a cloned machine belong to the original, and must not be started here.
	if cause == nil || errors.Is(cause, serve.ErrClone) || ctx.Err() != nil || len(modifiedGuests(cfg)) == 0 {
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, rescueTimeout)
	defer cancel()
	defer func() { _ = wait.Sleep(ctx, restartPause) }()
	log := serve.Log(cfg)
	host, err := virt.Open(ctx, cfg.LibvirtURI)
	if err != nil {
		log.Warn("could not determine the state of this host's guests", "err", err)
		return cause
	}
	defer host.Close()
	host.Images = virt.Images{Own: cfg.DiskDir, Shared: cfg.SharedStorage}
	waiting := agent.ReleaseSure(ctx, host, cfg.DataDir, log)
	if len(waiting) == 0 {
		return cause
	}
	return apiv1.Failure(apiv1.CodeFailed, "fix this problem. Until then, "+agent.ReleaseAdvice(waiting), "%v", cause)
}

// modifiedGuests returns the guests that hamgr has changed on this host, and that may therefore wait for the daemon.
func modifiedGuests(cfg config.Config) []string {
	if safepath.RefusePlanted(cfg.DataDir) != nil {
		return nil
	}
	changes, _ := node.ReadChanges(cfg.DataDir) // Without a readable record, no guest is known to wait.
	return slices.Sorted(maps.Keys(changes))
}
