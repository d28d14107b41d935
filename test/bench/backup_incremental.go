package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/test/internal/diskload"
)

// incrementals compares the time of an incremental backup with the release's. One cluster is upgraded from the release
// to the current source, so both extend the same chain, and the disk is filled and copied only once.
var incrementals = section{name: "incremental", limit: 30 * time.Minute, run: measureIncrementals}

var (
	incrementalMiB    = flag.Int64("incremental-mib", 8<<10, "section incremental: data on the guest's disk")
	incrementalRounds = flag.Int("incremental-rounds", 3, "section incremental: backups with each version")
)

const (
	// incrementalShare is the target for the time of a backup, as a share of the release's.
	incrementalShare = 0.2
	incrementalDir   = "/var/log/lab/backups" // on the machine's own file system
	incrementalBlock = 64 * kib
)

func measureIncrementals(ctx context.Context, r *run) error {
	program, err := r.releaseProgram(ctx)
	if err != nil {
		return err
	}
	r.say("a lab of three hosts with the release, and a guest with %d MiB of data", *incrementalMiB)
	l, err := newDiskLab(ctx, r.out, program, diskStorage{})
	if err != nil {
		return err
	}
	defer l.down()
	defer os.RemoveAll(l.PathOn(diskBackup, incrementalDir))
	g, err := l.guest(ctx, diskRestart, "nightly", filledImage(*incrementalMiB*mib))
	if err != nil {
		return err
	}
	if err := g.protect(ctx); err != nil {
		return err
	}

	r.say("a full backup")
	if _, _, err := g.backUp(ctx); err != nil {
		return err
	}
	before, _, err := g.timeIncrementals(ctx, r)
	if err != nil {
		return err
	}
	r.say("an upgrade to the current source, and a backup that starts its bitmap")
	if err := g.upgrade(ctx); err != nil {
		return err
	}
	if _, _, err := g.backUp(ctx); err != nil {
		return err
	}
	after, read, err := g.timeIncrementals(ctx, r)
	if err != nil {
		return err
	}

	const how = "hamgr backup --since last on the backup host, after writes to 1% of the blocks; no replica is cached"
	share := ratioOf("share_of_release", after, before)
	share.Unit, share.Target = "of the release's time", AtMost(incrementalShare).advisory()
	return errors.Join(
		r.Add(medianOf("release", "s", how, before)), r.Add(medianOf("current", "s", how, after)), r.Add(share),
		r.Add(medianOf("current_read", "MiB", "what the backup host has read of the replica", read)))
}

// timeIncrementals returns the seconds that each backup takes, and the MiB that it reads.
func (g *diskGuest) timeIncrementals(ctx context.Context, r *run) (seconds, read []float64, _ error) {
	size := *incrementalMiB * mib
	load := diskload.Load{Span: size, Size: incrementalBlock, Depth: 8, Requests: int(size/incrementalBlock/100) + 1}
	for range *incrementalRounds {
		if _, err := g.client.Run(ctx, load); err != nil {
			return nil, nil, err
		}
		if err := g.evict(0); err != nil {
			return nil, nil, err
		}
		b, took, err := g.backUp(ctx)
		if err != nil {
			return nil, nil, err
		}
		if b.Since == "" || b.ReadAll != "" || b.Stored() != uint64(load.Requests)*incrementalBlock {
			return nil, nil, fmt.Errorf("got the backup %+v, want one of %d changed blocks", b, load.Requests)
		}
		r.say("an incremental backup: %.1f s", took.Seconds())
		seconds, read = append(seconds, took.Seconds()), append(read, float64(b.Read)/mib)
	}
	return seconds, read, nil
}

func (g *diskGuest) backUp(ctx context.Context) (b archive.Backup, took time.Duration, err error) {
	began := time.Now()
	text, err := g.Output(ctx, diskBackup, "hamgr -o json backup --since last --freeze off "+g.name+" "+incrementalDir)
	if err != nil {
		return b, 0, err
	}
	took = time.Since(began)
	err = json.Unmarshal([]byte(text), &b)
	return b, took, err
}

// upgrade restarts the daemons with the current source, and waits until the guest has a replica again.
func (g *diskGuest) upgrade(ctx context.Context) error {
	// go build replaces the file, so the running daemons keep theirs.
	build := exec.CommandContext(ctx, "go", "build", "-tags", "libvirt_dlopen", "-o", filepath.Join(g.Out, "bin", "hamgr"),
		"github.com/hamgr/hamgr/cmd/hamgr")
	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	for _, host := range g.Nodes() {
		if _, err := g.Run(ctx, host, "systemctl restart hamgr"); err != nil {
			return err
		}
		if err := g.WaitCluster(ctx); err != nil {
			return err
		}
		if err := g.awaitReplica(ctx); err != nil {
			return err
		}
	}
	return nil
}
