package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	// known is how long the detector needs to know how regular a peer is.
	known = 6 * time.Second
	// protectLimit is how long the small guest may take to be protected.
	protectLimit = time.Minute
)

// guestLab is a lab of three hosts with a small guest g1, which starts on h1.
type guestLab struct {
	*run
	*testbed.Bed
}

// lab starts a guestLab. The caller must take it down.
func (r *run) lab(ctx context.Context, memoryMiB uint) (*guestLab, error) {
	return r.labOf(ctx, "", filepath.Join(r.out, fmt.Sprint(memoryMiB)), memoryMiB)
}

// labOf starts a lab with the given hamgr. An empty program is the current source.
func (r *run) labOf(ctx context.Context, program, out string, memoryMiB uint, disks ...image.Disk) (*guestLab, error) {
	r.say("a lab of three hosts, a guest of %d MiB", memoryMiB)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Out: out, Program: program, Programs: []string{outageTool}, Progress: io.Discard,
	})
	if err != nil {
		return nil, err
	}
	p := &guestLab{run: r, Bed: bed}
	if err := p.startGuest(ctx, memoryMiB, disks); err != nil {
		bed.Down()
		return nil, fmt.Errorf("%w; logs are in %s/logs", err, bed.Out)
	}
	return p, nil
}

func (p *guestLab) startGuest(ctx context.Context, memoryMiB uint, disks []image.Disk) error {
	if err := p.WaitCluster(ctx); err != nil {
		return err
	}
	g := testbed.G1(memoryMiB)
	g.Disks = disks
	return p.Start(ctx, "h1", g)
}

// protectedAgain waits until g1 is protected in a generation after the given one.
func (p *guestLab) protectedAgain(ctx context.Context, ask string, after uint64) (apiv1.ProtectionStatus, error) {
	return p.AwaitProtected(ctx, ask, protectLimit, driver.After(after))
}

// startAgain boots a host that was powered off, and waits until it has rejoined the cluster.
func (p *guestLab) startAgain(ctx context.Context, host string) error {
	if err := p.Host(host).Start(); err != nil {
		return err
	}
	return p.awaitAllAlive(ctx, host)
}

// awaitAllAlive waits until a host reports a leader and three live nodes.
func (p *guestLab) awaitAllAlive(ctx context.Context, host string) error {
	allAlive := func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		alive := 0
		for _, n := range s.Nodes {
			if n.State == "alive" {
				alive++
			}
		}
		return s.Leader != "" && alive == len(s.Nodes) && alive == 3
	}
	_, err := p.WaitStatus(ctx, host, time.Minute, "all nodes alive", allAlive)
	return err
}
