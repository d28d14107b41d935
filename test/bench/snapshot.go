package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// snapshots compares hamgr snapshot create with libvirt's own snapshot of the same guest without protection.
var snapshots = section{name: "snapshot", limit: 30 * time.Minute, run: measureSnapshots}

var snapshotGiB = flag.Int("snapshot-gib", 8, "section snapshot: data in the guest's image")

const (
	snapshotRounds = 3
	// snapshotSlack is how many seconds a snapshot may take besides libvirt's time and one copy of the memory.
	snapshotSlack = 2
	snapshotImage = "/var/lib/libvirt/images/g1.qcow2"
)

var snapshotGuest = large.Size{MemoryMiB: 512, UsedMiB: 288, ChangingMiB: 16, PagesPerSecond: 100, DiskWrites: 20}

// fillImage creates the image $1 as virt-install does, and writes $2 GiB behind the first one, which is the guest's.
const fillImage = `set -e
qemu-img create -q -f qcow2 -o preallocation=metadata,lazy_refcounts=on "$1" $(($2 + 1))G
head -c 64M /dev/urandom >"$1.noise"
for i in $(seq 16 $(($2 * 16 + 15))); do echo "write -q -s $1.noise $((i * 64))M 64M"; done | qemu-io -f qcow2 -t none "$1"
rm "$1.noise"`

// awaitNoStandby also leaves time for the deletion of the replica's disk, which would slow virsh down.
const awaitNoStandby = `timeout 60 sh -c 'while pgrep qemu-system; do sleep 0.2; done' && sleep 3`

const attachRawDisk = `cd /var/lib/libvirt/images && truncate -s 1M small.raw &&
virsh -q attach-disk g1 $PWD/small.raw vdb --live --config`

// snapshotLab has g1 on h1. The commands of hamgr run on h3.
type snapshotLab struct {
	*run
	*testbed.Bed
	seconds map[string][]float64 // by figure
}

func measureSnapshots(ctx context.Context, r *run) error {
	r.say("a lab of three hosts, and a guest of %d MiB with %d GiB of data", snapshotGuest.MemoryMiB, *snapshotGiB)
	// Only the hosts for a Debian guest have qemu-img.
	bed, err := testbed.Up(ctx, testbed.Options{Hosts: 3, Kind: lab.Stock, Debian: true, Out: r.out, Progress: io.Discard})
	if err != nil {
		return err
	}
	defer bed.Down()

	l := snapshotLab{r, bed, map[string][]float64{}}
	script := func(host, text string) func(context.Context) error {
		return func(ctx context.Context) error { _, err := bed.Run(ctx, host, text); return err }
	}
	// Reverts and external snapshots may read all data, so each is measured once. A first copy is faster than that, which
	// makes the time without protection a cheap moment to add the raw disk.
	for _, step := range []func(context.Context) error{
		l.startGuest, l.unprotected,
		script("h3", "hamgr protect g1 --backup h2"), l.internal,
		script("h3", "hamgr unprotect g1"), script("h2", awaitNoStandby), l.unprotected,
		script("h1", attachRawDisk), script("h3", "hamgr protect g1 --backup h3"), l.external,
	} {
		if err = step(ctx); err != nil {
			break
		}
	}
	return errors.Join(err, addSnapshotFigures(r.Report, l.seconds))
}

func (l snapshotLab) startGuest(ctx context.Context) error {
	if _, err := l.Run(ctx, "h1", fillImage, snapshotImage, fmt.Sprint(*snapshotGiB)); err != nil {
		return err
	}
	g := testbed.G1(uint(snapshotGuest.MemoryMiB))
	source := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: snapshotImage}}
	g.Disks = []image.Disk{{Format: "qcow2", Source: source}}
	if err := errors.Join(l.WaitCluster(ctx), l.Start(ctx, "h1", g)); err != nil {
		return err
	}
	return l.LoadLarge(ctx, guestAddress(), snapshotGuest)
}

// timed runs a command, and adds its time to the samples of a figure.
func (l snapshotLab) timed(ctx context.Context, figure, host, command string) (output string, err error) {
	began := time.Now()
	if output, err = l.Output(ctx, host, command); err != nil {
		return "", err
	}
	took := time.Since(began).Seconds()
	l.say("%s: %.1f s", command, took)
	l.seconds[figure] = append(l.seconds[figure], took)
	return output, nil
}

// timedHamgr is timed for a command of hamgr, which must not return before the guest is protected.
func (l snapshotLab) timedHamgr(ctx context.Context, figure, args string) (output string, err error) {
	if output, err = l.timed(ctx, figure, "h3", "hamgr -o json "+args); err != nil {
		return "", err
	}
	_, err = l.AwaitProtected(ctx, "h3", time.Second) // The state of h3 may lag behind the leader's.
	return output, err
}

func (l snapshotLab) unprotected(ctx context.Context) error {
	for range 2 {
		if _, err := l.timed(ctx, "virsh", "h1", "virsh snapshot-create-as g1 bench"); err != nil {
			return err
		}
		if _, err := l.Run(ctx, "h1", "virsh snapshot-delete g1 bench"); err != nil {
			return err
		}
	}
	return nil
}

// create takes a snapshot, which must be either external or one with memory.
func (l snapshotLab) create(ctx context.Context, figure string, external bool) error {
	text, err := l.timedHamgr(ctx, figure, "snapshot create g1 bench")
	if err != nil {
		return err
	}
	var made apiv1.SnapshotChange
	if err := json.Unmarshal([]byte(text), &made); err != nil {
		return err
	}
	if made.Snapshot.External != external || made.Snapshot.Memory == external {
		return fmt.Errorf("got the wrong kind of snapshot for %s: %+v", figure, made.Snapshot)
	}
	return nil
}

func (l snapshotLab) external(ctx context.Context) error { return l.create(ctx, "external", true) }

func (l snapshotLab) internal(ctx context.Context) error {
	for round := 1; round <= snapshotRounds; round++ {
		if _, err := l.Hamgr(ctx, "h3", "solo", "g1"); err != nil {
			return err
		}
		if _, err := l.timedHamgr(ctx, "memory_copy", "protect g1"); err != nil {
			return err
		}
		err := l.create(ctx, "create", false)
		if err == nil && round == snapshotRounds {
			err = l.revert(ctx)
		}
		if err != nil {
			return err
		}
		if _, err := l.timedHamgr(ctx, "delete", "snapshot delete g1 bench"); err != nil {
			return err
		}
	}
	return nil
}

// revert fails unless the guest loses a record that it has written since the snapshot.
func (l snapshotLab) revert(ctx context.Context) error {
	if _, err := l.Disk(ctx, "/disk/record?n=1"); err != nil {
		return err
	}
	if _, err := l.timedHamgr(ctx, "revert", "snapshot revert g1 bench"); err != nil {
		return err
	}
	disks, err := l.Disk(ctx, "/disk/records")
	if err == nil && (disks.Records > 0 || disks.Bad > 0) {
		return fmt.Errorf("the guest is not at its snapshot: %+v", disks)
	}
	return err
}

// addSnapshotFigures adds the figures that have samples, and fails if any has none.
func addSnapshotFigures(r *Report, seconds map[string][]float64) (err error) {
	for _, f := range []struct{ name, how string }{
		{"virsh", "virsh snapshot-create-as, before and after the guest is protected"},
		{"memory_copy", "hamgr protect after hamgr solo"},
		{"create", "hamgr snapshot create, internal and with memory, until the guest is protected again"},
		{"revert", "hamgr snapshot revert to that snapshot"},
		{"delete", "hamgr snapshot delete of that snapshot"},
		{"external", "hamgr snapshot create for the same guest with a small raw disk"},
	} {
		err = errors.Join(err, r.Add(medianOf(f.name, "s", f.how, seconds[f.name])))
	}
	return errors.Join(err, r.Add(Figure{
		Name: "create_excess", Unit: "s", Target: AtMost(snapshotSlack).advisory(), Samples: len(seconds["create"]),
		Value: median(seconds["create"]) - median(seconds["virsh"]) - median(seconds["memory_copy"]),
		How:   "the median of create, less those of virsh and memory_copy",
	}))
}
