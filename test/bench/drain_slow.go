package main

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
	"github.com/hamgr/hamgr/test/volume"
)

// This file measures a guest's first move on hard disks.

var slowMoveGiB = flag.Int("slow-move-gib", 8, "part slow-move: data of the guest that moves on hard disks")

// slowMove is the cost of such a move.
type slowMove struct {
	seconds float64 // until the guest is protected again
	growth  float64 // of the space that it takes on the host with its image, in percent
}

func measureSlowMoves(ctx context.Context, r *run) error {
	m, err := measureSlowMove(ctx, r, *slowMoveGiB)
	if err != nil {
		return err
	}
	time := fmt.Sprintf("from hamgr move until the guest is protected again, with %d GiB of data on hard disks", *slowMoveGiB)
	const space = "the additional space on the host with the guest's image"
	return r.Add(
		Figure{Name: "slow_move.time.current", Unit: "s", Value: m.seconds, Samples: 1, How: time},
		Figure{Name: "slow_move.space.current", Unit: "%", Value: m.growth, Target: AtMost(5), Samples: 1, How: space})
}

func measureSlowMove(ctx context.Context, r *run, dataGiB int) (m slowMove, err error) {
	r.say("a guest with %d GiB of data on hard disks", dataGiB)
	o := testbed.Options{Kind: lab.Stock, Config: unlimitedCopies + patientCluster}
	for _, dir := range []string{filepath.Dir(drainImage), testbed.DiskDir} {
		o.Volumes = append(o.Volumes, lab.Volume{Dir: dir, Size: int64(dataGiB+4) * gib, Speed: &volume.Speed{}})
	}
	p, err := r.lab(ctx, current.name, o, movedGuest)
	if err != nil {
		return m, err
	}
	disks := &diskLab{Bed: p.Bed}
	defer disks.down()
	for _, host := range []string{"h1", "h2"} {
		for _, spec := range o.Volumes {
			device, err := p.Host(host).Volume(spec.Dir)
			if err != nil {
				return m, err
			}
			disks.volumes = append(disks.volumes, device)
		}
	}
	if err := p.fillAndProtect(ctx, dataGiB); err != nil {
		return m, err
	}

	records := p.Record(guestAddress())
	defer records.Stop()
	if _, _, err := p.storageIO(ctx, evictDisks); err != nil { // The first copy is flushed at full speed.
		return m, err
	}
	before, err := p.spaceOnFirstHost(ctx)
	if err != nil {
		return m, err
	}
	err = disks.at(volume.HardDisk, func() (err error) {
		m.seconds, err = p.timeMove(ctx, plannedMoves[0])
		return err
	})
	if err != nil {
		return m, err
	}

	after, err := p.spaceOnFirstHost(ctx)
	if err != nil {
		return m, err
	}
	m.growth = 100 * (after - before) / before
	p.say("the first move: %.1f s, %.1f%% more space", m.seconds, m.growth)
	_, err = records.Check(ctx)
	return m, err
}

// spaceOnFirstHost returns the KiB that the guest's image and its copies take on h1.
func (p *guestLab) spaceOnFirstHost(ctx context.Context) (kib float64, err error) {
	text, err := p.Run(ctx, "h1", "du -skc "+filepath.Dir(drainImage)+" "+testbed.DiskDir+" | tail -1")
	if err == nil {
		_, err = fmt.Sscan(text, &kib)
	}
	if err != nil {
		return 0, fmt.Errorf("measure the space on h1: %w: %s", err, text)
	}
	return kib, nil
}
