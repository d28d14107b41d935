package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// formerWait limits the wait for the end of the guest's copy on its previous host.
	formerWait = 30 * time.Second
	// formerTimeout limits one question to that host, and formerPoll is the pause between two.
	formerTimeout, formerPoll = 2 * time.Second, 250 * time.Millisecond
	// hookTimeout limits one hook.
	hookTimeout = 30 * time.Second
)

// callHooks tells the hooks that have ignored the replica that the guest is now running here. The other hooks have
// already acted when the replica started. The operations before "started" are not repeated, because a hook may rely on
// them to precede QEMU.
func (h *Host) callHooks(ctx context.Context, p core.Protection) error {
	aware, _ := hooks.Split()
	if len(aware) == 0 {
		return nil
	}
	if former, known := h.node.Cluster.State().Nodes[p.Former]; known {
		awaitFormer(ctx, h.node.Host(former), p)
	}

	ctx = context.WithoutCancel(ctx) // The next daemon would not call them.
	xml, err := h.node.Libvirt.RunningXML(ctx, p.Domain)
	if errors.Is(err, virt.ErrNoDomain) { // It has already stopped, or left again.
		return nil
	}
	if err != nil {
		return err
	}
	for _, hook := range aware { // libvirt too continues after a hook that fails.
		limited, cancel := context.WithTimeout(ctx, hookTimeout)
		err = errors.Join(err, hook.Started(limited, p.Domain, xml))
		cancel()
	}
	return err
}

// tellHooks is callHooks, with an alarm if that fails.
func (x *restore) tellHooks() {
	if err := x.host.callHooks(x.host.ctx, x.order); err != nil {
		cause := fmt.Sprintf("libvirt's hooks on %s may not know that it runs there: %v", x.node.Name, err)
		x.log.Warn(cause)
		x.reportAsPrimary(cause, core.Trouble)
	}
}

// CallMissedHooks calls the hooks for guests that took over just before the previous daemon died.
func (h *Host) CallMissedHooks(ctx context.Context, guests []string) {
	for _, name := range guests {
		p := h.node.Cluster.State().Protections[name]
		p.Domain = name // The guest may no longer be protected.
		if err := h.callHooks(ctx, p); err != nil {
			h.node.Log.Warn("libvirt's hooks may not know that the guest runs here", "domain", name, "err", err)
		}
	}
}

// awaitFormer waits until the guest's previous host has stopped its copy, because its hooks would undo the work of those
// here. After a failure, it does not wait for a host that does not respond.
func awaitFormer(ctx context.Context, former hosts.Host, p core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, formerWait)
	defer cancel()
	_ = wait.Until(ctx, formerPoll, func() bool { // The hooks are called in any case.
		ctx, cancel := context.WithTimeout(ctx, formerTimeout)
		defer cancel()
		guests, err := former.Guests(ctx)
		if err != nil {
			return !p.HandedOver
		}
		return !slices.ContainsFunc(guests, func(g apiv1.HostGuest) bool { return g.Domain == p.Domain && g.Running })
	})
}
