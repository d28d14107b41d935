package main

import "context"

func (c *cluster) saveState(ctx context.Context) error {
	for _, g := range c.guests {
		g.savedMode = g.mode
	}
	return c.sh(ctx, c.anyHost(), "hamgr state save %s", stateFile)
}

// restoreState follows "Restore the cluster state" in docs/maintenance.md.
func (c *cluster) restoreState(ctx context.Context, g *guest, variant string) error {
	if variant == "fresh" {
		if err := c.saveState(ctx); err != nil {
			return err
		}
	}
	for _, g := range c.guests {
		g.mode = g.savedMode
		g.copies.newTimeline()
	}
	return inOrder(
		func() error { return c.onAllHosts(ctx, "systemctl stop hamgr") },
		func() error { return c.onAllHosts(ctx, "rm -r /var/lib/hamgr/raft; systemctl start hamgr") },
		func() error { _, err := c.awaitManagers(ctx, ""); return err },
		func() error { return c.remotely(ctx, g, "hamgr state restore %s", stateFile) },
	)
}

// replaceCA follows "Replacing the CA" in docs/security.md.
func (c *cluster) replaceCA(ctx context.Context, g *guest, role string) error {
	const unprotect = "hamgr status -o yaml > /root/guests.yaml; echo 'guests: {}' | hamgr apply - --prune --yes"
	first := c.hostOf(g, role)
	replicaGone := func(ctx context.Context, g *guest) error {
		g.copies.newTimeline()
		return c.eventually(ctx, func() error { return c.sh(ctx, g.backup, "! virsh list | grep -w %s", g.name) })
	}
	return inOrder(
		func() error { return c.sh(ctx, first, unprotect) },
		func() error { return c.eachGuest(ctx, replicaGone) },
		func() error { return c.onAllHosts(ctx, "systemctl stop hamgr; cd /var/lib/hamgr; rm -r identity raft") },
		func() error { return c.eachGuest(ctx, c.write) },
		func() error { return c.form(ctx, first) },
		func() error { return c.sh(ctx, first, "hamgr apply /root/guests.yaml --yes") },
		func() error { return c.saveState(ctx) },
	)
}
