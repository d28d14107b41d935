package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// changeDisks runs virsh attach-disk or detach-disk. Changing the running guest needs hamgr solo.
func (c *cluster) changeDisks(ctx context.Context, g *guest, scope, command string) error {
	script := "virsh " + command + " " + scopeFlags[scope]
	if scope != "pending" {
		script = "hamgr solo " + g.name + " -- " + script
	}
	return c.sh(ctx, g.host, "%s", script)
}

// attach follows "Grow or add a disk" in docs/recipes.md. The backup host has another image at the same path, and the
// other hosts have none.
func (c *cluster) attach(ctx context.Context, g *guest, scope string) error {
	m := &g.data
	free := slices.IndexFunc(dataTargets, func(target string) bool {
		return !slices.ContainsFunc(m.list, func(d dataDisk) bool { return d.target == target })
	})
	if free < 0 {
		return c.detachDisk(ctx, g, &m.list[0], m.list[0].live, m.list[0].next)
	}
	m.made++
	d := dataDisk{
		serial: fmt.Sprint(g.name, "-d", m.made), target: dataTargets[free], host: g.host,
		live: scope != "pending", next: scope != "live",
	}
	foreign, path := dataDisk{serial: d.serial, write: foreignWrite}, imageDir+"/"+d.serial+".raw"
	if m.foreign == nil {
		m.foreign = map[string][]string{}
	}
	m.list, m.kept = append(m.list, d), append(m.kept, foreign.label())
	m.foreign[g.backup] = append(m.foreign[g.backup], path)
	g.userImages[g.host] = append(g.userImages[g.host], path)
	const create = "printf '%s' > %s; truncate -s %dM %[2]s"
	return inOrder(
		func() error { return c.sh(ctx, g.host, create, d.label(), path, dataDiskMiB) },
		func() error { return c.sh(ctx, g.backup, create, foreign.label(), path, dataDiskMiB) },
		func() error {
			return c.changeDisks(ctx, g, scope,
				fmt.Sprintf("attach-disk %s %s %s --serial %s", g.name, path, d.target, d.serial))
		},
	)
}

// detach detaches the oldest suitable disk. If there is none, it attaches one and moves it into disk_dir first.
func (c *cluster) detach(ctx context.Context, g *guest, scope string) error {
	live, next := scope != "pending", scope != "live"
	i := slices.IndexFunc(g.data.list, func(d dataDisk) bool { return (d.live || !live) && (d.next || !next) })
	if i >= 0 {
		return c.detachDisk(ctx, g, &g.data.list[i], live, next)
	}
	return inOrder(
		func() error { return c.attach(ctx, g, "both") },
		func() error { return c.settle(ctx) },
		func() error { return c.move(ctx, g, "backup") },
		func() error { return c.settle(ctx) },
		func() error { return c.write(ctx, g) },
		func() error { return c.detach(ctx, g, scope) },
	)
}

// detachAll detaches all data disks, from the running guest and from its definition.
func (c *cluster) detachAll(ctx context.Context, g *guest) error {
	for len(g.data.list) > 0 {
		d := &g.data.list[0]
		if err := c.detachDisk(ctx, g, d, d.live, d.next); err != nil {
			return err
		}
		if err := c.settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) detachDisk(ctx context.Context, g *guest, d *dataDisk, live, next bool) error {
	scope, command := "both", "detach-disk "+g.name+" "+d.target
	switch {
	case !next:
		scope = "live"
	case !live:
		scope = "pending"
	}
	d.live, d.next = d.live && !live, d.next && !next
	g.data.retire()
	return c.changeDisks(ctx, g, scope, command)
}

// moveDisk moves the guest's first disk to a pool, which retires its images on other hosts.
func (c *cluster) moveDisk(ctx context.Context, g *guest, pool string) error {
	maps.DeleteFunc(g.copies.own, func(target string, own ownImage) bool { return target == "vda" || own.host != g.host })
	return c.sh(ctx, c.anyHost(), "hamgr disks %s --move %s --disk vda", g.name, pool)
}
