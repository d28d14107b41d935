package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// backups measures how a full backup affects a protected Debian guest, with hamgr backup and with libvirt's own backup.
var backups = section{name: "backup", limit: 40 * time.Minute, run: measureBackups}

var backupGiB = flag.Int("backup-gib", 10, "section backup: data on the guest's second disk")

const backupDir = "/var/lib/libvirt/images/backup"

// libvirtBackup needs a guest without checkpoints.
const libvirtBackup = `cat >/tmp/backup.xml <<END
<domainbackup><disks>
<disk name='vda' type='file'><target file='` + backupDir + `/vda.qcow2'/></disk>
<disk name='vdb' type='file'><target file='` + backupDir + `/vdb.qcow2'/></disk>
</disks></domainbackup>
END
virsh -q backup-begin debian /tmp/backup.xml &&
while virsh domjobinfo debian | grep -q Backup; do sleep 0.2; done &&
virsh domjobinfo debian --completed | grep -q Completed`

// backupLab has the Debian guest on h1, and its replica on h2. It uses stock hosts, because other kinds keep
// their files in memory.
type backupLab struct {
	*run
	*testbed.Bed
	client load.Client
}

func measureBackups(ctx context.Context, r *run) error {
	r.say("a lab of three hosts, and a Debian guest of virt-install's with %d GiB more", *backupGiB)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Debian: true, Out: r.out, Programs: []string{tuneTool, workloadTool},
		Progress: io.Discard, Config: "sync_mib_per_s: 2000\n",
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	b := backupLab{run: r, Bed: bed}
	fill := fmt.Sprintf(
		"cd /var/lib/libvirt/images && head -c 64M /dev/urandom >noise && for i in $(seq %d); do cat noise; "+
			"done >data.raw && sync data.raw && virsh -q attach-disk debian $PWD/data.raw vdb --config",
		*backupGiB*16)
	if err := r.startTunedDebian(ctx, bed, fill); err != nil {
		return err
	}
	if b.client, err = startWorkload(ctx, bed, 2*time.Second); err != nil {
		return err
	}
	if err := b.compare(ctx, "libvirt", "virsh backup-begin, without protection", "h1", libvirtBackup); err != nil {
		return err
	}
	if text, err := b.Protect(ctx, "h1", "debian", "--backup", "h2"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return b.compare(ctx, "hamgr", "hamgr backup on the host with the replica, with protection", "h2",
		"hamgr backup debian "+backupDir)
}

// samplesWithout is the number of samples before a backup, and also after it.
const samplesWithout = 2

// compare measures the guest while a script makes a backup, and before and after that.
func (b backupLab) compare(ctx context.Context, name, how, host, script string) error {
	var without, with backupSamples
	// The first sample is discarded, because the emulator translates the programs.
	if err := errors.Join(new(backupSamples).take(ctx, b, 1), without.take(ctx, b, samplesWithout)); err != nil {
		return err
	}
	b.say("%s", how)
	began := time.Now()
	ended := make(chan error, 1)
	var took time.Duration
	go func() {
		_, err := b.Run(ctx, host, "mkdir -p "+backupDir+" && "+script)
		took = time.Since(began)
		ended <- err
	}()
	for len(ended) == 0 {
		var one backupSamples
		if err := one.take(ctx, b, 1); err != nil {
			return err
		}
		if len(ended) == 0 || len(with.latency) == 0 { // Otherwise the backup ended during this sample.
			with = backupSamples{append(with.latency, one.latency...), append(with.writes, one.writes...)}
		}
	}
	if err := <-ended; err != nil {
		return err
	}
	if _, err := b.Host(host).Exec(ctx, "rm", "-r", backupDir); err != nil {
		return err
	}
	if err := without.take(ctx, b, samplesWithout); err != nil {
		return err
	}
	parts := func(unit string, without, with []float64) map[string]float64 {
		return map[string]float64{"without_" + unit: median(without), "during_" + unit: median(with)}
	}
	return errors.Join(
		b.Add(Figure{Name: name + "_time", Value: took.Seconds(), Unit: "s", Samples: 1, How: how}),
		b.Add(Figure{
			Name: name + "_latency", Value: median(with.latency) - median(without.latency), Unit: "ms more",
			Samples: len(with.latency),
			Parts:   parts("ms", without.latency, with.latency),
			How:     "GET from nginx over one connection, 20 a second: median",
		}),
		b.Add(Figure{
			Name: name + "_random_writes", Value: median(with.writes) / median(without.writes),
			Unit: "of those without a backup", Samples: len(with.writes),
			Parts: parts("per_s", without.writes, with.writes), How: "4 KiB each, 16 at a time, past the guest's cache",
		}))
}

// backupSamples holds one value for each measurement of the guest.
type backupSamples struct{ latency, writes []float64 }

// take measures the guest n times.
func (s *backupSamples) take(ctx context.Context, b backupLab, n int) error {
	for range n {
		latencies, err := b.client.Latencies(ctx, 1, sparseRate)
		if err != nil {
			return err
		}
		writes, err := b.client.Writes(ctx)
		if err != nil {
			return err
		}
		s.latency, s.writes = append(s.latency, median(latencies)), append(s.writes, writes)
	}
	return nil
}
