package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// check waits until all guests are protected, and compares the cluster with the model.
func (c *cluster) check(ctx context.Context) error {
	if err := c.settle(ctx); err != nil {
		return err
	}
	return errors.Join(
		c.eachGuest(ctx, c.checkData),
		c.eachGuest(ctx, c.checkReplica),
		c.eventually(ctx, func() error {
			if err := c.checkHealth(ctx); err != nil {
				return err
			}
			return errors.Join(c.eachGuest(ctx, c.checkCopies), c.eachGuest(ctx, c.checkDefinition),
				c.eachGuest(ctx, c.checkDefinedDisks), c.checkKeptDisks(ctx),
				inParallel(c.bed.Nodes(), func(host string) error { return c.checkHost(ctx, host) }))
		}),
	)
}

// finish unprotects all guests. It checks that the daemons then hold no more than at their start, and that the memory
// of the large guest is intact.
func (c *cluster) finish(ctx context.Context) error {
	err := c.eachGuest(ctx, func(ctx context.Context, g *guest) error {
		if err := c.sh(ctx, g.host, "hamgr unprotect %s", g.name); err != nil || !g.large {
			return err
		}
		return c.bed.VerifyLarge(ctx, g.addr, c.large)
	})
	if err != nil {
		return err
	}
	now, err := c.bed.AwaitFootprints(ctx, c.footprints)
	fmt.Printf("the daemons held %v, and now hold %v\n", c.footprints, now)
	return err
}

// settle waits until all guests are protected on the expected hosts.
func (c *cluster) settle(ctx context.Context) error {
	return c.eventually(ctx, func() error {
		_, err := c.checkPlacement(ctx)
		return err
	})
}

// settleWithoutHost is settle for the time in which a host is down or drained. With two hosts, the guests have no replica then.
func (c *cluster) settleWithoutHost(ctx context.Context) error {
	c.alone = c.pair
	defer func() { c.alone = false }()
	return c.settle(ctx)
}

func (c *cluster) checkPlacement(ctx context.Context) (apiv1.Status, error) {
	status, err := query[apiv1.Status](ctx, c, c.anyHost(), "status")
	if err != nil || status.Stale != nil {
		return status, cmp.Or(err, errors.New("the status is stale"))
	}
	want := map[bool]core.Phase{false: core.Protected, true: core.Solo}[c.alone]
	for _, g := range c.guests {
		p, err := status.Guest(g.name)
		switch {
		case err != nil:
			return status, err
		case p.Phase != want || p.Moving || p.Mode != cmp.Or(g.mode, p.Mode):
			return status, fmt.Errorf("%s is %s in %s mode: %s", g.name, p.Phase, p.Mode, p.Reason)
		case p.Primary != cmp.Or(g.host, p.Primary):
			return status, fmt.Errorf("%s runs on %s, want %s", g.name, p.Primary, g.host)
		case p.Backup != cmp.Or(g.nextBackup, p.Backup):
			return status, fmt.Errorf("%s has its replica on %s, but hamgr has predicted %s",
				g.name, p.Backup, g.nextBackup)
		}
		g.host, g.backup, g.mode, g.nextBackup = p.Primary, p.Backup, p.Mode, ""
		g.data.runsOn(g.host)
	}
	return status, nil
}

// checkHealth fails if the status shows a problem, or an alarm has not ended.
func (c *cluster) checkHealth(ctx context.Context) error {
	status, err := c.checkPlacement(ctx)
	if err != nil {
		return err
	}
	if health, _ := status.Health(""); !health.OK || len(status.Nodes) != c.nodeCount() {
		return fmt.Errorf("the status of the %d hosts is: %s", len(status.Nodes), health.Text)
	}
	alarms, err := query[[]apiv1.Alarm](ctx, c, c.anyHost(), "alarm list")
	if len(alarms) > 0 {
		return fmt.Errorf("alarms are active: %+v", alarms)
	}
	return err
}

// checkReplica compares the replica with the guest's disks. An incomplete comparison is repeated, unless it has found a
// mismatch, which it may have repaired.
func (c *cluster) checkReplica(ctx context.Context, g *guest) error {
	var result apiv1.Verification
	err := c.eventually(ctx, func() (err error) {
		result, err = query[apiv1.Verification](ctx, c, g.host, "verify --rate 1000", g.name)
		if result.Mismatched > 0 {
			return nil
		}
		return err
	})
	// The UEFI variables are smaller than 1 MiB.
	size := int(result.Bytes>>20) - len(g.data.attached())*dataDiskMiB
	for _, kind := range g.disks[1:] {
		size -= kind.sizeMiB()
	}
	if err == nil && (!result.Clean() || size != g.size) {
		return fmt.Errorf("want a matching replica with %d MiB in vda, got: %s", g.size, result)
	}
	return err
}

// inventoryScript prints what guests and replicas occupy on a host, and how often the daemon has crashed.
const inventoryScript = `echo domains $(virsh -q list --name | sort) \
qemu $(pgrep -c qemu-system) crashes $(systemctl show --value -p NRestarts hamgr)`

// checkHost fails if something is left behind on a host, or if one of the user's images is gone.
func (c *cluster) checkHost(ctx context.Context, host string) error {
	script, domains := inventoryScript, []string{"domains"}
	for _, g := range c.guests {
		if g.host == host || g.backup == host && g.mode != core.ModeRestart {
			domains = append(domains, g.name)
		}
		for _, path := range g.userImages[host] {
			script += "\ntest -e " + path + " || echo missing " + path
		}
	}
	if len(domains) == 1 { // How many tap devices a guest needs depends on the kernel, but an idle host has none.
		script += "\nip -brief link show type tun"
	}
	got, err := c.output(ctx, host, script)
	want := fmt.Sprintf("%s qemu %d crashes 0\n", strings.Join(domains, " "), len(domains)-1)
	// The trial load of a large guest takes minutes, so the next step starts during it.
	withTrial := fmt.Sprintf("%s hamgr-rehearsal qemu %d crashes 0\n", strings.Join(domains, " "), len(domains))
	mayTry := slices.ContainsFunc(c.guests, func(g *guest) bool { return g.large && g.backup == host })
	if err == nil && got != want && (!mayTry || got != withTrial) {
		return fmt.Errorf("%s has %q, want %q", host, got, want)
	}
	return err
}

// checkDefinition fails if an edit is lost, or if libvirt's tools cannot tell the guest from its replica.
func (c *cluster) checkDefinition(ctx context.Context, g *guest) error {
	_, err := c.output(ctx, g.host, fmt.Sprintf(`virsh dumpxml --inactive %s | grep '<memory.*>%d<'
! virsh 'desc --title %[1]s; desc --title --config %[1]s' | grep replica`, g.name, g.memory<<10))
	if err == nil && g.mode != core.ModeRestart {
		_, err = c.output(ctx, g.backup, "virsh desc --title "+g.name+" | grep replica")
	}
	return err
}
