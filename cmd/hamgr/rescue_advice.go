package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// recheckTimeout limits a second request to a daemon that did not respond or had no leader, and the questions
// to libvirt.
const recheckTimeout = 2 * time.Second

// adviseOnWaitingGuests explains how to release this host's guests, if its daemon is down or cannot reach a leader.
func (a *app) adviseOnWaitingGuests() {
	ctx, cancel := context.WithTimeout(context.Background(), recheckTimeout)
	defer cancel()
	s, err := a.Client().Status(ctx)
	if err == nil && s.Leader != "" { // the problem was temporary
		return
	}
	cfg, _ := config.Load(config.DefaultPath, "") // After an error, cfg still has the default data directory.
	ctx, cancel = context.WithTimeout(context.Background(), recheckTimeout)
	defer cancel()
	if names := waitingGuests(ctx, cfg, s); len(names) > 0 {
		fmt.Fprintln(a.ErrOut, "  journalctl -u hamgr shows the cause. Until it is fixed, "+agent.ReleaseAdvice(names))
	}
}

// waitingGuests returns the guests of this host that may be waiting for hamgr. last is empty if the daemon is down.
func waitingGuests(ctx context.Context, cfg config.Config, last apiv1.Status) []string {
	changes, _ := node.ReadChanges(cfg.DataDir) // Without a readable record, no guest is known to wait.
	if len(changes) == 0 {
		return nil
	}

	domains := map[string]virt.Info{}
	if host, err := virt.Open(ctx, cfg.LibvirtURI); err == nil {
		defer host.Close()
		for name := range changes {
			domains[name], _ = host.Inspect(ctx, name) // After an error, the guest's state is unknown.
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(changes)), func(name string) bool {
		isOff := func(p apiv1.ProtectionStatus) bool { return p.Domain == name && p.Phase == core.Off }
		return !agent.WaitsForRelease(domains[name], changes[name], slices.ContainsFunc(last.Protections, isOff))
	})
}
