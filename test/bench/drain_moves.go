package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

var moveGiB = flag.Int("move-gib", 4, "part moves: data on the guest's disk of 20 GiB")

// plannedMove is one of the moves of g1.
type plannedMove struct{ name, to, how string }

var plannedMoves = []plannedMove{
	{name: "first_move", to: "h2", how: "away from the user's own image"},
	{name: "move_back", to: "h1", how: "back to the first host"},
	{name: "next_move", to: "h2", how: "to the second host again"},
}

// measureMoves measures the disk I/O and the time until a guest with a large disk is protected again after a planned
// move between h1 and h2, and the time that a drain and a failover take.
func measureMoves(ctx context.Context, r *run) error {
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) { return r.moveCosts(ctx, v, program) })
}

func (r *run) moveCosts(ctx context.Context, v variant, program string) ([]cost, error) {
	r.say("%s: a guest with %d GiB of data on a raw disk of 20 GiB", v.name, *moveGiB)
	p, err := r.lab(ctx, v.name, testbed.Options{Kind: lab.Stock, Program: program}, movedGuest)
	if err != nil {
		return nil, err
	}
	defer p.Down()
	if err := p.fillAndProtect(ctx, *moveGiB); err != nil {
		return nil, err
	}

	records := p.Record(guestAddress())
	defer records.Stop()
	var costs []cost
	for _, m := range plannedMoves {
		ofMove, err := p.move(ctx, m)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		costs = append(costs, ofMove...)
	}
	for _, measure := range []func(context.Context) (cost, error){p.drain, p.failOver} {
		c, err := measure(ctx)
		if err != nil {
			return nil, err
		}
		costs = append(costs, c)
	}
	_, err = records.Check(ctx)
	return costs, err
}

var movedGuest = smallGuest(image.Disk{SizeMiB: drainDiskMiB})

// fillAndProtect puts the guest's replica on h2. The flag --backup would rule out a drain.
func (p *guestLab) fillAndProtect(ctx context.Context, dataGiB int) error {
	if err := p.fillDisk(ctx, dataGiB); err != nil {
		return err
	}
	_, err := p.Run(ctx, "h1", "hamgr drain --yes h3 && hamgr protect g1 && hamgr undrain h3")
	return err
}

// drain returns how long a drain of the backup host takes, which includes the test start on the third host.
func (p *guestLab) drain(ctx context.Context) (cost, error) {
	g, err := p.AwaitProtected(ctx, "h3", 10*time.Minute)
	if err != nil {
		return cost{}, err
	}
	began := time.Now()
	if _, err := p.Tell(ctx, "h3", "drain", "--yes", g.Backup); err != nil {
		return cost{}, err
	}
	took := time.Since(began).Seconds()
	p.say("a drain of the backup host: %.1f s", took)
	if _, err := p.Tell(ctx, "h3", "undrain", g.Backup); err != nil {
		return cost{}, err
	}
	return cost{name: "drain.time", unit: "s", value: took, how: "hamgr drain of the backup host, with its plan"}, nil
}

// failOver returns the time from a power cut of the primary until the guest is protected again.
func (p *guestLab) failOver(ctx context.Context) (cost, error) {
	g, err := p.AwaitProtected(ctx, "h3", 10*time.Minute)
	if err != nil {
		return cost{}, err
	}
	began := time.Now()
	if _, err := p.FailPrimary(ctx, g, 10*time.Minute, driver.On(g.Backup)); err != nil {
		return cost{}, err
	}
	took := time.Since(began).Seconds()
	p.say("a failover: %.1f s", took)
	return cost{name: "failover.time", unit: "s", value: took, how: "from a power cut until the guest is protected again"}, nil
}

// move returns the storage I/O and the time until the guest is protected again.
func (p *guestLab) move(ctx context.Context, m plannedMove) ([]cost, error) {
	readBefore, writtenBefore, err := p.storageIO(ctx, evictDisks)
	if err != nil {
		return nil, err
	}

	took, err := p.timeMove(ctx, m)
	if err != nil {
		return nil, err
	}

	read, written, err := p.storageIO(ctx, "")
	if err != nil {
		return nil, err
	}
	readMB, writtenMB := (read-readBefore)/1e6, (written-writtenBefore)/1e6
	p.say("%s: %.1f s, %.0f MB read, %.0f MB written", m.how, took, readMB, writtenMB)
	return []cost{
		{
			name: m.name + ".io", unit: "MB", value: readMB + writtenMB,
			how: "what both hosts read from and wrote to storage, for a move " + m.how,
		},
		{name: m.name + ".time", unit: "s", value: took, how: "from hamgr move until the guest is protected again"},
	}, nil
}

// timeMove returns the seconds until the guest is protected again.
func (p *guestLab) timeMove(ctx context.Context, m plannedMove) (float64, error) {
	if _, err := p.AwaitProtected(ctx, "h3", 10*time.Minute); err != nil { // A syncing guest cannot move.
		return 0, err
	}
	began := time.Now()
	if _, err := p.Tell(ctx, "h3", "move", "g1"); err != nil {
		return 0, err
	}
	_, err := p.AwaitProtected(ctx, "h3", 10*time.Minute, driver.On(m.to))
	return time.Since(began).Seconds(), err
}

const (
	// evictDisks removes the guest's disks from the page cache, so that every read of them is counted.
	evictDisks = `for f in ` + drainImage + `* ` + testbed.DiskDir + `/*/*/vda.*; do
[ ! -e $f ] || { sync $f && dd if=$f iflag=nocache count=0 status=none; } || exit; done`
	// countIO prints the bytes that all processes have read from and written to storage. The kernel adds the counts
	// of a process that has exited to those of its parent.
	countIO = `cat /proc/[0-9]*/io 2>/dev/null |
awk '/^read_bytes/ {r += $2} /^write_bytes/ {w += $2} END {printf "%.0f %.0f", r, w}'`
)

// storageIO returns the sum of the counters of both hosts, after running a script on each.
func (p *guestLab) storageIO(ctx context.Context, script string) (read, written float64, err error) {
	for _, host := range []string{"h1", "h2"} {
		text, err := p.Run(ctx, host, script+"\n"+countIO)
		if err != nil {
			return 0, 0, fmt.Errorf("count the I/O of %s: %w", host, err)
		}
		var r, w float64
		if _, err := fmt.Sscan(text, &r, &w); err != nil {
			return 0, 0, fmt.Errorf("read the I/O counters of %s: %w: %s", host, err, text)
		}
		read, written = read+r, written+w
	}
	return read, written, nil
}
