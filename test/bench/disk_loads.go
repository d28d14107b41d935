package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/volume"
)

var (
	fastLoads = loadDevices{size: 256 * mib}.part(diskPart{
		name: "fast", rounds: 2,
		how: "the images are in memory, and the replicas on the machine's disk; CPU times are for each request",
	})
	slowLoads = loadDevices{size: 128 * mib, speed: volume.SAN}.part(diskPart{
		name: "slow", rounds: 2, storage: diskStorage{slowImages: true, slowReplicas: true},
		how: "both hosts' devices take 5 ms for a request, and serve 32 at a time; CPU times are for each request",
	})
)

// Each guest has a full disk, a thin one, and a small one for the loads that make holes.
const (
	fullDisk = iota
	thinDisk
	scratchDisk

	thinSize    = 256 * gib
	thinSpan    = 4 * gib // Each load has a new range of this size.
	scratchSize = 64 * mib
)

// diskLoad is a row of the parts fast and slow.
type diskLoad struct {
	name, how string
	diskload.Load
	long        bool    // It runs twice as long as the others.
	timesMirror float64 // how fast it should be, if that is more than QEMU's mirror
}

func (l diskLoad) bulk() bool { return l.Size >= mib }

var diskLoads = []diskLoad{
	{name: "single", how: "4 KiB random writes, one at a time"},
	{name: "flush", how: "a 4 KiB write and a flush, one at a time", Load: diskload.Load{Flush: true}},
	{
		name: "round-trip", how: "a client's request, a 4 KiB write, a flush and the reply",
		Load: diskload.Load{Flush: true, RoundTrip: true},
	},
	{name: "random", how: "4 KiB random writes at depth 32", Load: diskload.Load{Depth: 32}, timesMirror: 2},
	{
		name: "thin-random", how: "4 KiB random writes into holes, at depth 32",
		Load: diskload.Load{Depth: 32, Disk: thinDisk}, timesMirror: 2,
	},
	{
		name: "sequential", how: "1 MiB sequential writes at depth 4",
		Load: diskload.Load{Size: mib, Depth: 4, Sequential: true}, long: true, timesMirror: 2,
	},
	{
		name: "thin-sequential", how: "1 MiB sequential writes into a hole, at depth 4",
		Load: diskload.Load{Size: mib, Depth: 4, Sequential: true, Disk: thinDisk}, long: true, timesMirror: 2,
	},
	{
		name: "strided", how: "writes to 4 KiB of every 8 in order, at depth 32",
		Load: diskload.Load{Depth: 32, Sequential: true, Stride: 8 * kib},
	},
	{
		name: "sector-burst", how: "200 random writes of 512 bytes, at depth 32",
		Load: diskload.Load{Size: 512, Depth: 32, Requests: 200},
	},
	{name: "sectors", how: "512-byte random writes at depth 32", Load: diskload.Load{Size: 512, Depth: 32}, long: true},
	{
		name: "misaligned", how: "4 KiB random writes that start 512 bytes into a page, at depth 32",
		Load: diskload.Load{Offset: 512, Depth: 32},
	},
	{
		name: "zeroes", how: "random requests to zero 64 KiB, at depth 8",
		Load: diskload.Load{Op: diskload.WriteZeroes, Size: 64 * kib, Depth: 8, Disk: scratchDisk},
	},
	{
		name: "discards", how: "random discards of 64 KiB, at depth 8",
		Load: diskload.Load{Op: diskload.Discard, Size: 64 * kib, Depth: 8, Disk: scratchDisk},
	},
	{name: "reads", how: "4 KiB random reads at depth 32", Load: diskload.Load{Op: diskload.Read, Depth: 32}},
}

// loadDevices describes the disks under the loads.
type loadDevices struct {
	size  int64 // of the full disk
	speed volume.Speed
}

func (d loadDevices) slow() bool { return d.speed != volume.Speed{} }

// part adds a row for each load to a part.
func (d loadDevices) part(p diskPart) diskPart {
	p.prepare = d.startGuests
	for _, load := range diskLoads {
		row := diskRow{
			name: load.name, how: load.how, goals: d.goals(load), guarded: []metric{throughput},
			variants: []diskVariant{diskUnprotected, diskMirror, diskRestart, diskBuffer},
			measure: func(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
				g, err := d.guest(ctx, l, v)
				if err != nil {
					return nil, err
				}
				return d.turn(ctx, g, load)
			},
		}
		if load.bulk() {
			row.guarded = append(row.guarded, replyTime)
		}
		p.rows = append(p.rows, row)
	}
	return p
}

func (d loadDevices) goals(load diskLoad) []diskGoal {
	inRestart := diskGoal{metric: throughput, variant: diskRestart, peer: diskMirror}
	inBuffer := diskGoal{metric: throughput, variant: diskBuffer, peer: diskMirror}
	if load.Op == diskload.Read || load.Op == diskload.Discard { // QEMU drops the discards of a mirrored disk.
		return []diskGoal{inRestart, inBuffer}
	}
	inRestart.target = AtLeast(max(1, load.timesMirror))
	if !load.RoundTrip { // In buffer mode, each of them waits for a checkpoint.
		inBuffer.target = inRestart.target
	}

	goals := []diskGoal{inRestart, inBuffer}
	if d.slow() {
		goals = append(goals, diskGoal{metric: throughput, variant: diskRestart, peer: diskUnprotected, target: AtLeast(0.8)})
	}
	if load.bulk() {
		goals = append(goals, diskGoal{metric: replyTime, variant: diskRestart, peer: diskMirror, target: AtMost(3)})
	}
	return goals
}

func (d loadDevices) guest(ctx context.Context, l *diskLab, v diskVariant) (*diskGuest, error) {
	return l.guest(ctx, v, "load", filledImage(d.size), thinImage(thinSize), filledImage(scratchSize))
}

func (d loadDevices) startGuests(ctx context.Context, l *diskLab, variants []diskVariant) error {
	for _, v := range variants {
		g, err := d.guest(ctx, l, v)
		if err != nil {
			return err
		}
		if err := g.protect(ctx); err != nil {
			return err
		}
		for disk := range g.disks {
			if err := d.settle(g, disk); err != nil {
				return err
			}
		}
	}
	return l.measureIdleCPU(ctx)
}

// turn runs a load, and then checks the guest's disk and its copy.
func (d loadDevices) turn(ctx context.Context, g *diskGuest, row diskLoad) (s sample, err error) {
	load := d.place(g, row)
	if load.Disk == scratchDisk {
		refill := diskload.Load{Disk: scratchDisk, Span: scratchSize, Size: mib, Depth: 4, Requests: scratchSize / mib}
		if _, err := g.client.Run(ctx, refill); err != nil {
			return nil, err
		}
		if err := d.settle(g, scratchDisk); err != nil {
			return nil, err
		}
	}

	var result diskload.Result
	if err := g.lab.at(d.speed, func() error {
		cpu, err := g.startCPUMeter(ctx)
		if err != nil {
			return err
		}
		if result, err = g.client.Run(ctx, load); err != nil {
			return err
		}
		s = loadSample(result, g.variant)
		return cpu.addTo(s, float64(result.Completed), g.idle)
	}); err != nil {
		return nil, err
	}

	lost, err := g.regainReplica(ctx)
	if err != nil {
		return nil, err
	}
	wrong := errors.Join(checkWrites(result, g.image(load.Disk)), g.compare(ctx, load.Disk, load.Offset, load.Offset+load.Span))
	if load.Disk == thinDisk {
		err = freeRange(g.image(thinDisk), load.Offset, load.Span)
	}
	if err := errors.Join(err, d.settle(g, load.Disk)); err != nil {
		return nil, err
	}
	return s, errors.Join(lost, wrong)
}

// place chooses the range and the duration of a load.
func (d loadDevices) place(g *diskGuest, row diskLoad) diskload.Load {
	load := row.Load
	switch load.Disk {
	case fullDisk:
		load.Span = d.size - load.Offset
	case scratchDisk: // A second pass would meet only holes.
		load.Span, load.Requests = scratchSize, int(scratchSize/load.Size)
	case thinDisk: // The load writes at most as much as the full disk holds.
		load.Offset, load.Span = g.thinEnd%thinSize, thinSpan
		load.Requests = int(d.size / max(load.Size, 4*kib))
		g.thinEnd += thinSpan
	}
	load.Duration = *diskLoadTime
	if row.long {
		load.Duration *= 2
	}
	return load
}

// settle keeps the write-back of one load out of the next. On slow devices, it also empties the page cache, which would
// hide their latency.
func (d loadDevices) settle(g *diskGuest, disk int) error {
	if d.slow() || disk == thinDisk || g.backup == "" {
		return g.evict(disk)
	}
	path, err := g.replica(disk)
	if err != nil {
		return err
	}
	replica, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(replica.Sync(), replica.Close())
}

// freeRange releases the memory of a part of an image that no later load uses.
func freeRange(path string, offset, length int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
	return errors.Join(err, f.Close())
}

func loadSample(r diskload.Result, v diskVariant) sample {
	s := sample{
		throughput: r.PerSecond(), bandwidth: r.PerSecond() * float64(r.Load.Size) / 1e6,
		requestMedian: us(r.Latency(0.5)), requestP99: us(r.Latency(0.99)),
	}
	if len(r.Replies) > 0 {
		s[replyTime], s[worstReply] = medianMilliseconds(r.Replies), ms(slices.Max(r.Replies))
	}
	if v.mode == buffer && r.Load.Requests == 0 && r.Took > r.Load.Duration && !r.Load.RoundTrip {
		s[pausedShare] = max(0, 100*(1-r.GuestTook.Seconds()/r.Load.Duration.Seconds()))
	}
	return s
}

func medianMilliseconds(list []time.Duration) float64 { return median(microseconds(list)) / 1000 }
