package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	// returnAfter replaces the default of ten minutes. It outlasts a reboot, so a guest is usually displaced twice.
	returnAfter = 30 * time.Second
	// rebootLimit is for one reboot, or for all returns.
	rebootLimit = 5 * time.Minute
)

// plainReboots reboots three hosts in turn with systemctl, and afterwards only reads the status. Each host has one guest,
// which has to run from its own image there again, protected, and without having lost a connection.
func plainReboots(ctx context.Context, out string) error {
	o, err := startHosts(ctx, testbed.Options{Hosts: 3, Config: fmt.Sprintf("return_after: %v\n", returnAfter), Out: out})
	if err != nil {
		return err
	}
	defer o.close()
	images, err := o.protectOneOnEachHost(ctx)
	if err != nil {
		return err
	}

	clients := o.startClients(ctx, len(images))
	for _, host := range o.Nodes() {
		if err == nil {
			err = o.reboot(ctx, host)
		}
	}
	if err == nil {
		err = o.awaitOwnImages(ctx, images)
	}
	return errors.Join(err, stopClients(clients...))
}

// protectOneOnEachHost returns the disks of each host's guest, as virsh lists them.
func (o *operator) protectOneOnEachHost(ctx context.Context) (map[string]string, error) {
	if err := o.WaitCluster(ctx); err != nil {
		return nil, err
	}
	images := map[string]string{}
	for i, host := range o.Nodes() {
		g := numberedGuest(i)
		err := o.Start(ctx, host, g)
		if err == nil {
			images[host], err = o.run(ctx, host, "virsh -q domblklist "+g.Name)
		}
		if err == nil {
			_, err = o.Hamgr(ctx, host, "protect", g.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	return images, nil
}

// numberedGuest returns a small guest with a disk. The first is g1.
func numberedGuest(i int) image.Guest {
	return image.Guest{
		Name: fmt.Sprint("g", i+1), MemoryMiB: 128, MAC: fmt.Sprintf("52:54:00:78:00:%02x", i+1),
		IP: fmt.Sprintf("10.78.0.%d/24", 201+i), Disks: []image.Disk{{}},
	}
}

// reboot returns when the host is back, and all guests are protected.
func (o *operator) reboot(ctx context.Context, host string) error {
	before, err := o.Status(ctx, host)
	if err != nil {
		return err
	}
	if _, err := o.run(ctx, host, "systemctl reboot --no-block"); err != nil {
		return err
	}
	runOf := func(s apiv1.Status) string {
		if i := slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == host }); i >= 0 {
			return s.Nodes[i].RunID
		}
		return ""
	}
	_, err = o.AwaitStatus(ctx, host, rebootLimit, host+" is back, and all guests are protected", func(s apiv1.Status) bool {
		return runOf(s) != runOf(before) && len(s.Protections) == len(before.Protections) && allSettled(s)
	})
	return err
}

func allSettled(s apiv1.Status) bool {
	return s.Leader != "" && !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool {
		return p.Phase != core.Protected || p.Moving
	})
}

// awaitOwnImages waits until each guest has its first host and its first disks, and is protected.
func (o *operator) awaitOwnImages(ctx context.Context, images map[string]string) error {
	say("waiting for the guests to return")
	var last error
	returned := wait.Within(ctx, rebootLimit, time.Second, func() bool {
		for i, host := range o.Nodes() {
			name := numberedGuest(i).Name
			s, err := o.Status(ctx, host)
			p, _ := s.Guest(name)
			if err != nil || !allSettled(s) || p.Primary != host {
				last = errors.Join(fmt.Errorf("%s is %s on %s, with %+v", name, p.Phase, p.Primary, p.Failback), err)
				return false
			}
			if disks, err := o.Run(ctx, host, "virsh -q domblklist "+name); err != nil || !sameWords(disks, images[host]) {
				last = errors.Join(fmt.Errorf("%s has the disks %q, want %q", name, disks, images[host]), err)
				return false
			}
		}
		return true
	})
	if !returned {
		return fmt.Errorf("not all guests have returned: %w", last)
	}
	say("every guest runs from its own image, protected")
	return nil
}

func sameWords(a, b string) bool { return slices.Equal(strings.Fields(a), strings.Fields(b)) }
