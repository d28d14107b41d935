package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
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
				c.eachGuest(ctx, c.checkDefinedDisks), c.eachGuest(ctx, c.checkOwnImages), c.checkKeptDisks(ctx),
				c.eachGuest(ctx, c.checkSnapshots),
				inParallel(c.bed.Nodes(), func(host string) error { return c.checkHost(ctx, host) }))
		}),
		c.checkImages(ctx),
	)
}

// addedElsewhere is part of the warning about a data disk that was attached on another host. The model never moves those.
const addedElsewhere = "although its other images are on this host"

// alarms returns the active alarms that the model does not expect.
func (c *cluster) alarms(ctx context.Context, host string) ([]apiv1.Alarm, error) {
	all, err := query[[]apiv1.Alarm](ctx, c, host, "alarm list")
	return slices.DeleteFunc(all, func(a apiv1.Alarm) bool { return strings.Contains(a.Cause, addedElsewhere) }), err
}

// checkHealth fails if the status shows a problem, or an alarm has not ended.
func (c *cluster) checkHealth(ctx context.Context) error {
	status, err := c.checkPlacement(ctx)
	if err != nil {
		return err
	}
	status.Problems = slices.DeleteFunc(status.Problems, func(p apiv1.Problem) bool { return strings.Contains(p.Message, addedElsewhere) })
	if health, _ := status.Health(""); !health.OK || len(status.Nodes) != c.nodeCount() {
		return fmt.Errorf("the status of the %d hosts is: %s", len(status.Nodes), health.Text)
	}
	alarms, err := c.alarms(ctx, c.anyHost())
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

// checkHost fails if something is left behind on a host, if one of the user's images is gone, or if a guest
// has not returned to such an image.
func (c *cluster) checkHost(ctx context.Context, host string) error {
	script, domains := inventoryScript+"\nls /var/lib/hamgr/disks/merges 2>/dev/null || true", []string{"domains"}
	for _, g := range c.guests {
		if g.host == host || g.backup == host && g.mode != core.ModeRestart {
			domains = append(domains, g.name)
		}
		for _, path := range g.userImages[host] {
			script += fmt.Sprintf("\ntest -e %s || test -e %[1]s.hamgr-base || echo missing %[1]s", path)
		}
		if g.host == host { // The guests write so little that each merge is automatic.
			script += fmt.Sprintf("\nvirsh 'domblklist %s; domblklist --inactive %[1]s' | grep -F .own.qcow2 || true", g.name)
		}
		// libvirt must never see the other name of an image, not even as that of a backing file.
		script += fmt.Sprintf("\nvirsh 'dumpxml %s; dumpxml --inactive %[1]s' 2>&1 | grep \"<source .*%s\" || true",
			g.name, asideSuffix)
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

// readDisks has the guest check its disks, and count their records.
func (c *cluster) readDisks(ctx context.Context, g *guest) (state server.DiskState, err error) {
	err = inOrder(
		func() error { return c.load(ctx, g) },
		func() error { return c.ask(ctx, g, "/disk/check", &state) },
		func() error { return c.ask(ctx, g, "/disk/records", &state) },
	)
	return state, err
}

// checkData compares the guest's disks, memory and UEFI variables with the model.
func (c *cluster) checkData(ctx context.Context, g *guest) error {
	state, err := c.readDisks(ctx, g)
	if err != nil {
		return err
	}
	if err := c.checkLabels(ctx, g, state.Boot != g.lastBoot); err != nil {
		return err
	}
	g.lastBoot = state.Boot
	// The variable is written first, so after a rollback it may be ahead of the disks.
	newest := g.records
	if err := errors.Join(g.observe(state), g.disconnect()); err != nil || !g.uefi || g.records == 0 {
		return err
	}
	var value string
	err = c.ask(ctx, g, counterVariable, &value)
	if want := counterValue(g.records); err == nil && value != want && value != counterValue(newest) {
		return fmt.Errorf("its UEFI variable is %s, want %s", value, want)
	}
	return err
}
