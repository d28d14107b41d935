package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
	"github.com/hamgr/hamgr/test/volume"
)

var (
	fastImage       = filledImage(2 * gib)
	slowImage       = filledImage(gib)
	fragmentedImage = diskImage{extents: 4096, extent: 64 * kib, hole: 192 * kib}
)

const (
	firstCopyRow = "first-copy"
	diskBackups  = "/srv/backups"
)

var fastCopies = diskPart{
	name: "fast-copies", rounds: 1,
	how:  "the images are in memory, and the replicas on the machine's disk; CPU times are for each MiB",
	rows: []diskRow{firstCopy(firstCopyRow, "the first copy of 2 GiB", fastImage)},
}

var slowCopies = diskPart{
	name: "slow-copies", rounds: 1, storage: diskStorage{slowImages: true, slowReplicas: true},
	how: "all devices take 5 ms for a request and serve 32 at a time, or are hard disks; CPU times are for each MiB",
	rows: []diskRow{
		firstCopy(firstCopyRow, "the first copy of 1 GiB", slowImage),
		bulkJob("verification", "hamgr verify of 1 GiB", (*diskGuest).timeVerification),
		bulkJob("backup", "a full backup of 1 GiB to another device of the backup host", (*diskGuest).timeBackup),
		bulkJob("bitmap", "a resync by bitmap, after the guest has rewritten all of 1 GiB", (*diskGuest).timeBitmapResync),
		bulkJob("checksum", "a resync by checksum of 1 GiB, of which a 16th has changed", (*diskGuest).timeChecksumResync),
		bulkJob("seed", "the seed of 1 GiB during a drain of the backup host", (*diskGuest).timeSeed),
		writesDuringSync("sync-single", "4 KiB random writes, one at a time, during the first copy", volume.SAN, 1),
		writesDuringSync("sync-random", "4 KiB random writes at depth 32 during the first copy", volume.SAN, 32),
		writesDuringSync("sync-hard-disk", "4 KiB random writes, one at a time, during the first copy between hard disks",
			volume.HardDisk, 1),
		bulkJob("restore", "hamgr restore of 1 GiB from another device", (*diskGuest).timeRestore),
		firstCopy("fragmented", "the first copy of 256 MiB in extents of 64 KiB", fragmentedImage),
	},
}

// copyGuest returns the guest that all copies of an image use.
func (l *diskLab) copyGuest(ctx context.Context, v diskVariant, image diskImage) (*diskGuest, error) {
	return l.guest(ctx, v, fmt.Sprintf("copy%d-", image.extents), image)
}

// timeCopy evicts the guest's disk and its copy, and then measures a job that returns its own duration.
func (g *diskGuest) timeCopy(ctx context.Context, image diskImage, job func() (time.Duration, error)) (sample, error) {
	if err := g.evict(0); err != nil {
		return nil, err
	}
	cpu, err := g.startCPUMeter(ctx)
	if err != nil {
		return nil, err
	}
	var s sample
	err = g.lab.at(volume.SAN, func() error {
		took, err := job()
		s = copySample(image.data(), took)
		return errors.Join(err, cpu.addTo(s, float64(image.data()/mib), nil))
	})
	return s, err
}

func copySample(size int64, took time.Duration) sample {
	return sample{copyTime: took.Seconds(), bandwidth: float64(size) / 1e6 / took.Seconds()}
}

// compareCopy returns errWrongData unless the guest's only disk equals its copy.
func (g *diskGuest) compareCopy(ctx context.Context) error {
	return errors.Join(g.compare(ctx, 0, 0, math.MaxInt64), g.evict(0))
}

func firstCopy(name, how string, image diskImage) diskRow {
	return diskRow{
		name: name, how: how, variants: []diskVariant{diskMirror, diskRestart}, guarded: []metric{bandwidth},
		goals: []diskGoal{{metric: bandwidth, variant: diskRestart, peer: diskMirror, target: AtLeast(1)}},
		measure: func(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
			g, err := l.copyGuest(ctx, v, image)
			if err != nil {
				return nil, err
			}
			if err := g.unprotect(ctx); err != nil {
				return nil, err
			}
			job := func() (time.Duration, error) { return g.timeSync(ctx, "full") }
			if v == diskMirror {
				job = func() (time.Duration, error) { return g.startMirror(ctx) }
				if err := g.startMirrorServer(); err != nil {
					return nil, err
				}
			}
			s, err := g.timeCopy(ctx, image, job)
			if err != nil {
				return nil, err
			}
			return s, g.compareCopy(ctx)
		},
	}
}

// timeSync protects the guest, and returns the time from when the backup host is ready to receive until the guest is
// protected. It fails unless hamgr has used the given method.
func (g *diskGuest) timeSync(ctx context.Context, method string) (time.Duration, error) {
	logBefore, err := g.DaemonLog(diskBackup)
	if err != nil {
		return 0, err
	}
	if g.backup == "" {
		err = g.protect(ctx)
	} else if _, err = g.Protect(ctx, diskPrimary, g.name); err == nil { // This ends hamgr solo.
		err = g.awaitReplica(ctx)
	}
	if err != nil {
		return 0, err
	}
	log, err := g.DaemonLog(diskBackup)
	if err != nil {
		return 0, err
	}
	line := regexp.MustCompile(`(?m)^time=(\S+) .* resync=` + method).FindStringSubmatch(log[len(logBefore):])
	if line == nil {
		return 0, fmt.Errorf("the log of %s does not show a sync with the method %q", diskBackup, method)
	}
	began, err := time.Parse(time.RFC3339, line[1])
	if err != nil {
		return 0, err
	}
	ended, err := g.eventAfter(ctx, began, core.Synced)
	return ended.Sub(began), err
}

// eventAfter returns the time of the guest's first event of a kind after a moment. It returns errLostReplica if the guest
// has lost a replica before that event.
func (g *diskGuest) eventAfter(ctx context.Context, since time.Time, kind core.Kind) (time.Time, error) {
	events, err := g.Events(ctx, diskPrimary)
	if err != nil {
		return since, err
	}
	for _, e := range events {
		switch {
		case e.Domain != g.name || e.Time.Before(since):
		case e.Kind == kind:
			return e.Time, nil
		case e.Kind == core.GoSolo:
			return since, fmt.Errorf("%w: %s", errLostReplica, e.Cause)
		}
	}
	return since, fmt.Errorf("%s has no event %q", g.name, kind)
}

// bulkJob returns a row for a job that starts with a protected guest.
func bulkJob(name, how string, job func(*diskGuest, context.Context) (sample, error)) diskRow {
	return diskRow{
		name: name, how: how, variants: []diskVariant{diskRestart}, guarded: []metric{bandwidth},
		goals: []diskGoal{{metric: bandwidth, variant: diskRestart, peerRow: firstCopyRow, target: AtLeast(0.8)}},
		measure: func(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
			g, err := l.copyGuest(ctx, v, slowImage)
			if err != nil {
				return nil, err
			}
			if err := g.protect(ctx); err != nil {
				return nil, err
			}
			return job(g, ctx)
		},
	}
}

// timeCommand returns how long a hamgr command takes.
func (g *diskGuest) timeCommand(ctx context.Context, host string, args ...string) (time.Duration, error) {
	began := time.Now()
	_, err := g.Hamgr(ctx, host, args...)
	return time.Since(began), err
}

// longestVerification is the time after which a verification's duration is extrapolated from what it has read.
const longestVerification = 10 * time.Second

func (g *diskGuest) timeVerification(ctx context.Context) (sample, error) {
	device, err := g.Host(diskBackup).Volume(testbed.DiskDir)
	if err != nil {
		return nil, err
	}
	s, err := g.timeCopy(ctx, slowImage, func() (time.Duration, error) {
		before, err := device.BytesRead()
		if err != nil {
			return 0, err
		}
		began, ended := time.Now(), make(chan error, 1)
		go func() {
			_, err := g.Hamgr(ctx, diskPrimary, "verify", g.name)
			ended <- err
		}()
		select {
		case err := <-ended:
			return time.Since(began), err
		case <-time.After(longestVerification):
		}
		after, err := device.BytesRead()
		done := min(1, float64(max(1, after-before))/float64(slowImage.data()))
		return time.Duration(float64(longestVerification) / done), errors.Join(err, g.lab.setSpeed(volume.Speed{}), <-ended)
	})
	if err != nil {
		return nil, err
	}
	return s, g.keptReplica(ctx)
}

// emptyBackups gives the backup host an empty directory for backups, on a device of its own.
func (l *diskLab) emptyBackups(ctx context.Context) error {
	host := l.Host(diskBackup)
	if v, err := host.Volume(diskBackups); err == nil {
		_, err := l.Run(ctx, diskBackup, "rm -rf "+diskBackups+"/*")
		return errors.Join(err, v.Trim())
	}
	if err := host.AddVolume(lab.Volume{Dir: diskBackups, Size: diskVolumeSize, Speed: &volume.Speed{}}); err != nil {
		return err
	}
	v, err := host.Volume(diskBackups)
	l.volumes = append(l.volumes, v)
	return err
}

func (g *diskGuest) timeBackup(ctx context.Context) (sample, error) {
	if err := g.lab.emptyBackups(ctx); err != nil {
		return nil, err
	}
	s, err := g.timeCopy(ctx, slowImage, func() (time.Duration, error) {
		return g.timeCommand(ctx, diskBackup, "backup", g.name, diskBackups)
	})
	if err != nil {
		return nil, err
	}
	return s, errors.Join(g.keptReplica(ctx), g.lab.emptyBackups(ctx))
}

// timeRestore restores a backup on the backup host, and then removes the guest.
func (g *diskGuest) timeRestore(ctx context.Context) (sample, error) {
	if err := g.lab.emptyBackups(ctx); err != nil {
		return nil, err
	}
	if _, err := g.Hamgr(ctx, diskBackup, "backup", g.name, diskBackups); err != nil {
		return nil, err
	}
	files, err := filepath.Glob(g.PathOn(diskBackup, diskBackups+"/*/*"))
	for _, file := range files {
		err = errors.Join(err, diskload.Evict(file))
	}
	if err := errors.Join(err, g.unprotect(ctx)); err != nil {
		return nil, err
	}
	if _, err := g.Run(ctx, diskPrimary, `virsh -q destroy "$1" && virsh -q undefine "$1"`, g.name); err != nil {
		return nil, err
	}

	var took time.Duration
	if err := g.lab.at(volume.SAN, func() (err error) {
		took, err = g.timeCommand(ctx, diskBackup,
			"restore", g.name, diskBackups, "--disks", diskImages, "--yes", "--trust-definition")
		return err
	}); err != nil {
		return nil, err
	}
	restored, err := filepath.Glob(g.PathOn(diskBackup, diskImages+"/"+g.name+"*"))
	if err != nil || len(restored) != 1 {
		return nil, errors.Join(err, fmt.Errorf("the restore has left the images %q, want one", restored))
	}
	if err := compareWithQcow2(g.image(0), restored[0]); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", errWrongData, err), g.remove(ctx))
	}
	return copySample(slowImage.data(), took), errors.Join(g.remove(ctx), g.lab.emptyBackups(ctx))
}

// compareWithQcow2 returns an error unless a raw image without holes has the contents of a qcow2 image.
func compareWithQcow2(rawPath, path string) error {
	raw, err := os.Open(rawPath)
	if err != nil {
		return err
	}
	defer raw.Close()
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	image, err := qcow2.NewReader(file)
	if err != nil {
		return err
	}

	var table []qcow2.Entry
	want, got := make([]byte, qcow2.Cluster), make([]byte, qcow2.Cluster)
	for cluster := uint64(0); ; cluster++ {
		if _, err := io.ReadFull(raw, want); errors.Is(err, io.EOF) && cluster*qcow2.Cluster == image.Size {
			return nil
		} else if err != nil {
			return fmt.Errorf("read cluster %d of %s: %w", cluster, rawPath, err)
		}
		index := cluster % qcow2.TableEntries
		if index == 0 {
			if table, err = image.Table(cluster / qcow2.TableEntries); err != nil {
				return err
			}
		}
		if table == nil || !table[index].HasData() {
			return fmt.Errorf("%s lacks cluster %d", path, cluster)
		}
		if err := image.Read(table[index], got); err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("%s and %s differ in cluster %d", rawPath, path, cluster)
		}
	}
}

// writeSolo suspends the guest's replication, and runs a load.
func (g *diskGuest) writeSolo(ctx context.Context, load diskload.Load) error {
	if _, err := g.Hamgr(ctx, diskPrimary, "solo", g.name); err != nil {
		return err
	}
	_, err := g.client.Run(ctx, load)
	return err
}

func (g *diskGuest) timeResync(ctx context.Context, method string) (sample, error) {
	s, err := g.timeCopy(ctx, slowImage, func() (time.Duration, error) { return g.timeSync(ctx, method) })
	if err != nil {
		return nil, err
	}
	return s, g.compareCopy(ctx)
}

func (g *diskGuest) timeBitmapResync(ctx context.Context) (sample, error) {
	size := slowImage.data()
	if err := g.writeSolo(ctx, diskload.Load{Span: size, Size: mib, Depth: 4, Requests: int(size / mib)}); err != nil {
		return nil, err
	}
	return g.timeResync(ctx, "bitmap")
}

// timeChecksumResync removes QEMU's dirty bitmaps, which a failover would also lose.
func (g *diskGuest) timeChecksumResync(ctx context.Context) (sample, error) {
	const block = 64 * kib
	size := slowImage.data()
	if err := g.writeSolo(ctx, diskload.Load{Span: size, Size: block, Depth: 8, Requests: int(size / block / 16)}); err != nil {
		return nil, err
	}
	var nodes []struct {
		Name    string                  `json:"node-name"`
		Bitmaps []struct{ Name string } `json:"dirty-bitmaps"`
	}
	err := g.qmp(ctx, "query-named-block-nodes", &nodes)
	for _, node := range nodes {
		for _, bitmap := range node.Bitmaps {
			err = errors.Join(err,
				g.qmpWith(ctx, "block-dirty-bitmap-remove", object{"node": node.Name, "name": bitmap.Name}, nil))
		}
	}
	if err != nil {
		return nil, err
	}
	return g.timeResync(ctx, "checksum")
}

// timeSeed drains the backup host, and leaves the guest unprotected.
func (g *diskGuest) timeSeed(ctx context.Context) (sample, error) {
	for _, guest := range g.lab.guests {
		if err := guest.unprotect(ctx); err != nil {
			return nil, err
		}
	}
	// A replica that is pinned to its host with --backup would not be seeded.
	const protectUnpinned = `hamgr drain --yes h3 && hamgr protect "$1" --mode restart && hamgr undrain h3`
	if _, err := g.Run(ctx, diskPrimary, protectUnpinned, g.name); err != nil {
		return nil, err
	}
	if err := g.awaitReplica(ctx); err != nil {
		return nil, err
	}

	s, err := g.timeCopy(ctx, slowImage, func() (time.Duration, error) {
		asked := time.Now()
		if _, err := g.Tell(ctx, diskPrimary, "drain", "--yes", diskBackup); err != nil {
			return 0, err
		}
		began, err := g.eventAfter(ctx, asked, core.Seed)
		if err != nil {
			return 0, err
		}
		ended, err := g.eventAfter(ctx, began, core.Seeded)
		return ended.Sub(began), err
	})
	if err != nil {
		return nil, err
	}
	if _, err := g.Tell(ctx, diskPrimary, "undrain", diskBackup); err != nil {
		return nil, err
	}
	if err := g.awaitReplica(ctx); err != nil {
		return nil, err
	}
	return s, errors.Join(g.compareCopy(ctx), g.unprotect(ctx))
}

// writesDuringSync returns a row that compares a guest's writes before and during its first copy. Its bandwidth is that
// of the copy's reads in the same time.
func writesDuringSync(name, how string, speed volume.Speed, depth int) diskRow {
	return diskRow{
		name: name, how: how, variants: []diskVariant{diskRestart}, guarded: []metric{keptShare},
		goals: []diskGoal{{metric: keptShare, variant: diskRestart, target: AtLeast(0.5)}},
		measure: func(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
			g, err := l.copyGuest(ctx, v, slowImage)
			if err != nil {
				return nil, err
			}
			if err := errors.Join(g.unprotect(ctx), g.evict(0)); err != nil {
				return nil, err
			}
			return g.writeDuringSync(ctx, speed, diskload.Load{Span: slowImage.data(), Depth: depth})
		},
	}
}

func (g *diskGuest) writeDuringSync(ctx context.Context, speed volume.Speed, load diskload.Load) (sample, error) {
	device, err := g.Host(diskPrimary).Volume(diskImages)
	if err != nil {
		return nil, err
	}
	s := sample{}
	began := time.Now()
	var syncing errgroup.Group
	err = g.lab.at(speed, func() error {
		load.Duration = 2 * *diskLoadTime
		before, err := g.client.Run(ctx, load)
		if err != nil {
			return err
		}
		logBefore, err := g.DaemonLog(diskBackup)
		if err != nil {
			return err
		}
		syncing.Go(func() error { return g.protect(ctx) })
		if !wait.Within(ctx, time.Minute, 10*time.Millisecond, func() bool { // The checks before the copy read too.
			log, err := g.DaemonLog(diskBackup)
			return err == nil && strings.Contains(log[len(logBefore):], " resync=full")
		}) {
			return errors.New("the backup host has not accepted the first copy")
		}
		// The guest only writes, so the device's reads show the progress of the copy.
		start, err := device.BytesRead()
		if err != nil {
			return err
		}
		first, err := awaitReads(ctx, device, start+4*mib, time.Minute)
		if err != nil || first < start+4*mib {
			return errors.Join(err, errors.New("the first copy has not started"))
		}

		load.Duration, load.PingEvery = 0, 20*time.Millisecond
		run, window := g.client.Start(ctx, load), time.Now()
		last, readErr := awaitReads(ctx, device, start+load.Span*15/16, 4**diskLoadTime)
		s[bandwidth] = float64(last-first) / 1e6 / time.Since(window).Seconds()
		s[throughput] = float64(run.Progress().Completed) / time.Since(window).Seconds()
		if err := g.lab.setSpeed(volume.Speed{}); err != nil { // A write may be waiting for the end of the copy.
			readErr = errors.Join(readErr, err)
		}
		_, err = run.Stop()
		s[rateBefore], s[keptShare] = before.PerSecond(), s[throughput]/before.PerSecond()
		return errors.Join(readErr, err)
	})
	if err := errors.Join(err, syncing.Wait()); err != nil {
		return nil, err
	}
	if _, err := g.eventAfter(ctx, began, core.Synced); err != nil {
		return nil, err
	}
	return s, g.compareCopy(ctx)
}

// awaitReads waits until a device has read an amount of data or the time has passed, and returns what it has read.
func awaitReads(ctx context.Context, device *volume.Volume, amount int64, limit time.Duration) (read int64, err error) {
	end := time.Now().Add(limit)
	err = wait.Poll(ctx, 10*time.Millisecond, func() (_ bool, err error) {
		read, err = device.BytesRead()
		return read >= amount || time.Now().After(end), err
	})
	return read, err
}
