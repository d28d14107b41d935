package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/testbed"
	"github.com/hamgr/hamgr/test/volume"
)

// backlog has a guest that writes faster than its backup host's hard disk, beside a neighbour that writes little.
var backlog = diskPart{
	name: "backlog", rounds: 1, destructive: true, storage: diskStorage{slowReplicas: true, defaultTimeouts: true},
	how: "the backup host has one hard disk; the throughput and the outage are the heavy guest's, " +
		"and the replies its neighbour's",
	rows: []diskRow{{
		name: "hard-disk", how: "1,000 random writes a second beside 20 round trips, until the primary loses power",
		variants: []diskVariant{diskRestart, diskBuffer}, guarded: []metric{outageTime}, measure: measureBacklog,
		goals: []diskGoal{ // These are the manual's limits.
			{metric: outageTime, variant: diskRestart, target: AtMost(10)},
			{metric: outageTime, variant: diskBuffer, target: AtMost(3)},
			{metric: replyTime, variant: diskRestart}, {metric: replyTime, variant: diskBuffer},
		},
	}},
}

var (
	heavyLoad = diskload.Load{Span: 512 * mib, Depth: 16, Rate: 1000, PingEvery: 20 * time.Millisecond}
	lightLoad = diskload.Load{Span: 64 * mib, Flush: true, RoundTrip: true, Rate: 20}
)

func measureBacklog(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
	heavy, err := l.protectedGuest(ctx, v, "heavy", filledImage(heavyLoad.Span))
	if err != nil {
		return nil, err
	}
	light, err := l.protectedGuest(ctx, v, "light", filledImage(lightLoad.Span))
	if err != nil {
		return nil, err
	}
	disk, err := l.Host(diskBackup).Volume(testbed.DiskDir)
	if err != nil {
		return nil, err
	}
	if err := disk.SetSpeed(volume.HardDisk); err != nil {
		return nil, err
	}

	brief := lightLoad
	brief.Duration = 2 * time.Second
	alone, err := light.client.Run(ctx, brief)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	heavyRun, lightRun := heavy.client.Start(ctx, heavyLoad), light.client.Start(ctx, lightLoad)
	defer func() {
		cancel()
		heavyRun.Wait()
		lightRun.Wait()
	}()
	if err := wait.Sleep(ctx, *backlogTime); err != nil {
		return nil, err
	}
	writes, trips := heavyRun.Progress(), lightRun.Progress()
	if err := errors.Join(heavy.keptReplica(ctx), light.keptReplica(ctx)); err != nil {
		return nil, err
	}
	s := sample{
		throughput:    float64(writes.Completed) / backlogTime.Seconds(),
		neighbourRate: float64(trips.Completed) / backlogTime.Seconds(),
		replyBefore:   medianMilliseconds(alone.Replies),
	}
	if len(trips.Replies) > 0 {
		s[replyTime], s[worstReply] = medianMilliseconds(trips.Replies), ms(slices.Max(trips.Replies))
	}

	poweredOff, err := l.Host(diskPrimary).PowerOff()
	if err != nil {
		return nil, err
	}
	if writes, err = stopAfterFailover(heavyRun); err != nil {
		return nil, err
	}
	s[outageTime] = time.Since(poweredOff).Seconds()
	if err := disk.SetSpeed(volume.Speed{}); err != nil {
		return nil, err
	}
	if trips, err = stopAfterFailover(lightRun); err != nil {
		return nil, err
	}
	return s, errors.Join(heavy.checkReplica(writes), light.checkReplica(trips))
}

// stopAfterFailover returns once the guest has either booted, or completed its requests on the new host.
func stopAfterFailover(run *diskload.Run) (diskload.Result, error) {
	result, err := run.Stop()
	if errors.Is(err, diskload.ErrRebooted) {
		return result, nil
	}
	return result, err
}

// checkReplica returns errWrongData unless the backup host has every write that the guest has confirmed.
func (g *diskGuest) checkReplica(result diskload.Result) error {
	replica, err := g.replica(result.Load.Disk)
	if err != nil {
		return err
	}
	return checkWrites(result, replica)
}

// protectedGuest is like guest for one with a single disk and a replica, neither of which is in the page cache.
func (l *diskLab) protectedGuest(ctx context.Context, v diskVariant, purpose string, image diskImage) (*diskGuest, error) {
	g, err := l.guest(ctx, v, purpose, image)
	if err != nil {
		return nil, err
	}
	if err := g.protect(ctx); err != nil {
		return nil, err
	}
	return g, g.evict(0)
}
