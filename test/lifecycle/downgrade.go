package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os/exec"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// downgrade follows "Downgrade hamgr" in docs/maintenance.md, moves the guest, and upgrades the host again.
func (c *cluster) downgrade(ctx context.Context, g *guest, role string) error {
	unit, err := exec.CommandContext(ctx, "git", "show", c.previous+":cmd/hamgr/package/hamgr.service").Output()
	if err != nil {
		return fmt.Errorf("read the systemd unit of %s: %w", c.previous, err)
	}
	host := c.hostOf(g, role)
	if err := c.evacuate(ctx, host); err != nil {
		return err
	}
	for _, g := range c.guests { // The older release leaves links and second names, which the checks of own images reject.
		maps.DeleteFunc(g.copies.own, func(_ string, own ownImage) bool { return own.host == host })
	}
	err = inOrder(
		func() error { return c.install(ctx, host, previousDir, "<<'END'\n"+string(unit)+"END") },
		func() error { return c.checkOwners(ctx, host) },
		func() error {
			g.host = host
			return c.sh(ctx, host, "hamgr move %s %s --timeout %s", g.name, g.host, c.patience)
		},
		func() error { return c.settle(ctx) },
		func() error { return c.eachGuest(ctx, c.write) },
		func() error { return c.checkOwners(ctx, host) },
		func() error { return c.evacuate(ctx, host) },
	)
	return errors.Join(err, c.install(ctx, host, "/opt/hamgr/bin", "< /opt/hamgr/package/hamgr.service"))
}

// install runs the hamgr in a directory on a drained host, and undrains the host. The unit is a shell redirection.
func (c *cluster) install(ctx context.Context, host, dir, unit string) error {
	const script = `ln -sf %s/hamgr /usr/bin/hamgr
` + acceptScript + `
cat > /etc/systemd/system/hamgr.service %s
systemctl daemon-reload
systemctl restart hamgr`
	return inOrder(
		func() error { return c.sh(ctx, host, script, dir, unit) },
		func() error {
			return c.eventually(ctx, func() error { return c.sh(ctx, host, "hamgr undrain %s", host) })
		},
		func() error { _, err := c.awaitManagers(ctx, ""); return err },
	)
}

// checkOwners fails if a host's own state disagrees with the cluster's about who may run a guest.
func (c *cluster) checkOwners(ctx context.Context, host string) error {
	return c.eventually(ctx, func() error {
		var own apiv1.Status
		// A host that is not a manager would pass an ordinary request on to the leader.
		_, ownErr := c.api(host).SendOn(ctx, http.MethodGet, "/v1/status", nil, &own)
		status, err := query[apiv1.Status](ctx, c, c.hostsExcept(host)[0], "status")
		if err := errors.Join(ownErr, err); err != nil {
			return err
		}
		for _, want := range status.Protections {
			if got, _ := own.Guest(want.Domain); got.Primary != want.Primary || got.Generation != want.Generation {
				return fmt.Errorf("%s has %s on %s in generation %d, but the cluster has it on %s in generation %d",
					host, want.Domain, got.Primary, got.Generation, want.Primary, want.Generation)
			}
		}
		return nil
	})
}
