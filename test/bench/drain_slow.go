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

// This file measures a guest's first move on hard disks. It takes one lab for each version, because the difference is far
// larger than the noise.

var slowMoveGiB = flag.Int("slow-move-gib", 8, "part slow-move: data of the guest that moves on hard disks")

// releaseGiB limits the data that the release moves, which can only shorten its time. The hard disks are kept in memory, and
// the release needs a third copy.
const releaseGiB = 4

// slowMove is the cost of such a move.
type slowMove struct {
	seconds float64 // until the guest is protected again
	growth  float64 // of the space that it takes on the host with its image, in percent
}

func measureSlowMoves(ctx context.Context, r *run) error {
	program, err := r.releaseProgram(ctx)
	if err != nil {
		return err
	}
	now, err := measureSlowMove(ctx, r, current, "", *slowMoveGiB)
	if err != nil {
		return fmt.Errorf("%s: %w", current.name, err)
	}
	before, err := measureSlowMove(ctx, r, released, program, min(*slowMoveGiB, releaseGiB))
	if err != nil {
		return fmt.Errorf("%s: %w", released.name, err)
	}

	time := fmt.Sprintf("from hamgr move until the guest is protected again, with %d GiB of data on hard disks (%d GiB in the release)",
		*slowMoveGiB, min(*slowMoveGiB, releaseGiB))
	const space = "the additional space on the host with the guest's image"
	figure := func(name, unit string, value float64, target *Target, how string) Figure {
		return Figure{Name: "slow_move." + name, Unit: unit, Value: value, Target: target, Samples: 1, How: how}
	}
	return r.Add(
		figure("time.current", "s", now.seconds, nil, time),
		figure("time.release", "s", before.seconds, nil, time),
		figure("time.current / release", "", now.seconds/before.seconds, AtMost(0.25), time),
		figure("space.current", "%", now.growth, AtMost(5), space),
		figure("space.release", "%", before.growth, nil, space))
}

func measureSlowMove(ctx context.Context, r *run, v variant, program string, dataGiB int) (m slowMove, err error) {
	r.say("%s: a guest with %d GiB of data on hard disks", v.name, dataGiB)
	o := testbed.Options{Kind: lab.Stock, Program: program, Config: unlimitedCopies + patientCluster}
	for _, dir := range []string{filepath.Dir(drainImage), testbed.DiskDir} {
		o.Volumes = append(o.Volumes, lab.Volume{Dir: dir, Size: int64(dataGiB+4) * gib, Speed: &volume.Speed{}})
	}
	p, err := r.lab(ctx, v.name, o, movedGuest)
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
