package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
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

// guestLab is a cluster of three hosts.
type guestLab struct {
	*run
	*testbed.Bed
}

// lab starts a cluster with its logs in a subdirectory, and starts guests on h1. The caller must take it down.
func (r *run) lab(ctx context.Context, dir string, o testbed.Options, guests ...image.Guest) (*guestLab, error) {
	o.Hosts, o.Out, o.Progress = 3, filepath.Join(r.out, dir), io.Discard
	bed, err := testbed.Up(ctx, o)
	if err != nil {
		return nil, err
	}
	err = bed.WaitCluster(ctx)
	for _, g := range guests {
		if err == nil {
			err = bed.Start(ctx, "h1", g)
		}
	}
	if err != nil {
		bed.Down()
		return nil, fmt.Errorf("start the lab in %s: %w", bed.Out, err)
	}
	return &guestLab{r, bed}, nil
}

// smallGuest returns g1 with 128 MiB of memory.
func smallGuest(disks ...image.Disk) image.Guest {
	g := testbed.G1(128)
	g.Disks = disks
	return g
}

func guestAddress() string { return strings.Split(testbed.G1(0).IP, "/")[0] }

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
