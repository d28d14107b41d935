//go:build soak

package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/volume"
)

// These tests load a guest's disk at native speed, while its replica is on a slow device.

const (
	loadImage = "/var/log/lab/g1.raw"

	// saturatedHosts keeps a machine without idle time from looking like a dead host.
	saturatedHosts = "election_timeout: 2s\nheartbeat: {min_timeout: 2s, timeout: 2s, second_path_timeout: 4s}\n"
)

type namedLoad struct {
	name string
	diskload.Load
}

var writeLoads = []namedLoad{
	{"pages", diskload.Load{Depth: 32}},
	{"sectors", diskload.Load{Size: 512, Depth: 32}},
	{"misaligned pages", diskload.Load{Offset: 512, Stride: 8192, Depth: 64}},
	{"flushed pages", diskload.Load{Flush: true, Depth: 4}},
	{"round trips", diskload.Load{Flush: true, RoundTrip: true}},
	{"a stream", diskload.Load{Size: 1 << 20, Sequential: true, Depth: 4}},
	{"zeroes", diskload.Load{Op: diskload.WriteZeroes, Size: 6144, Stride: 16384, Depth: 32}},
	{"discards", diskload.Load{Op: diskload.Discard, Stride: 16384, Depth: 32}},
}

// loadedLab is three hosts with a load guest g1 on h1. Their replicas are on devices whose speed can be changed.
type loadedLab struct {
	*Bed
	t     *testing.T
	guest *diskload.Client
	span  int64 // the part of its disk that the loads cover
}

func newLoadedLab(t *testing.T) *loadedLab {
	o := largeOptions(t)
	o.Config, o.Volumes = saturatedHosts, []lab.Volume{{Dir: DiskDir, Size: 4 << 30, Speed: &volume.Speed{}}}
	return &loadedLab{Bed: own(t, o, 3), t: t, span: 256 << 20}
}

func (l *loadedLab) start(image string) {
	onHost(l.t, l.Bed, "h1", "mkdir -p "+filepath.Dir(image))
	must(l.t, diskload.Fill(l.PathOn("h1", image), 1, l.span+1<<20, 0))
	var err error
	l.guest, err = l.StartLoadGuest(l.t.Context(), "h1", diskload.Guest{Name: "g1", Number: 150, Disks: []string{image}})
	must(l.t, err)
	l.t.Cleanup(func() { l.guest.Close() })
}

// slowDown empties a host's cache of g1's replica, and sets the speed of its device.
func (l *loadedLab) slowDown(host string, speed volume.Speed) {
	device, err := l.Host(host).Volume(DiskDir)
	must(l.t, errors.Join(err, device.SetSpeed(volume.Speed{})))
	onHost(l.t, l.Bed, host, "find "+DiskDir+` -type f -size +1M -exec sync {} \; -exec dd if={} iflag=nocache count=0 status=none \;`)
	must(l.t, device.SetSpeed(speed))
}

func (l *loadedLab) run(load diskload.Load) *diskload.Run {
	load.Span = l.span
	return l.guest.Start(l.t.Context(), load)
}

func (l *loadedLab) wantSameReplica(before apiv1.ProtectionStatus) {
	l.t.Helper()
	if now := protectedNow(l.t, l.Bed); now.Generation != before.Generation {
		l.t.Fatalf("got generation %d, want %d:\n%s", now.Generation, before.Generation, order(l.t, l.Bed, "h3", "events"))
	}
}

func TestNoPatternOfWritesCostsAReplica(t *testing.T) {
	for _, c := range []struct {
		mode    core.Mode
		overlay bool
	}{{core.ModeRestart, false}, {core.Buffer, false}, {core.ModeRestart, true}, {core.Buffer, true}} {
		t.Run(fmt.Sprintf("%s overlay %t", c.mode, c.overlay), func(t *testing.T) {
			l := newLoadedLab(t)
			l.start(map[bool]string{false: loadImage, true: SharedStorage + "/g1.raw"}[c.overlay])
			tell(t, l.Bed, "h1", "protect", "g1", "--mode", string(c.mode), "--backup", "h2", fmt.Sprint("--overlay=", c.overlay))
			before := protectedNow(t, l.Bed)

			for _, speed := range []volume.Speed{volume.HardDisk, volume.SAN} {
				for _, load := range writeLoads {
					l.slowDown("h2", speed)
					load.Duration = 5 * time.Second
					r, err := l.run(load.Load).Wait()
					t.Logf("%s, %d at a time: %.0f a second, silent for %v", load.name, speed.Parallel, r.PerSecond(), r.Silence)
					must(t, err)
					l.wantSameReplica(before)
				}
			}
			l.slowDown("h2", volume.Speed{})
			tell(t, l.Bed, "h1", "verify", "g1")
		})
	}
}

func TestNoPatternOfWritesStopsASync(t *testing.T) {
	for _, mode := range []core.Mode{core.ModeRestart, core.Buffer} {
		t.Run(string(mode), func(t *testing.T) {
			l := newLoadedLab(t)
			l.span = 48 << 20
			l.start(loadImage)
			protect := []string{"protect", "g1", "--mode", string(mode), "--backup", "h2"}
			for _, load := range writeLoads { // The first one meets a full copy, and the others a resync.
				l.slowDown("h2", volume.HardDisk)
				run := l.run(load.Load)
				<-time.After(100 * time.Millisecond)
				began := time.Now()
				tell(t, l.Bed, "h1", protect...)
				before := protectedNow(t, l.Bed)
				t.Logf("%s: protected after %v", load.name, time.Since(began))
				<-time.After(3 * time.Second)
				_, err := run.Stop()
				must(t, err)
				l.wantSameReplica(before)
				if events := order(t, l.Bed, "h3", "events", "g1"); strings.Count(events, "could not wait") > 0 {
					t.Fatalf("a sync was given up:\n%s", events)
				}

				l.slowDown("h2", volume.Speed{})
				tell(t, l.Bed, "h1", "verify", "g1")
				tell(t, l.Bed, "h1", "solo", "g1", "--for", "1h")
				protect = protect[:2]
			}
		})
	}
}

// The guest boots from a replica on a hard disk within the manual's limit, and has every write that it has confirmed.
func TestPowerCutLosesNoConfirmedWrite(t *testing.T) {
	for _, mode := range []core.Mode{core.ModeRestart, core.Buffer} {
		for _, load := range writeLoads[:len(writeLoads)-1] { // A discard promises nothing.
			t.Run(fmt.Sprint(mode, " ", load.name), func(t *testing.T) {
				l := newLoadedLab(t)
				l.start(loadImage)
				tell(t, l.Bed, "h1", "protect", "g1", "--mode", string(mode), "--backup", "h2")
				before := protectedNow(t, l.Bed)
				l.slowDown("h2", volume.HardDisk)
				load.PingEvery = 2 * time.Millisecond
				run := l.run(load.Load)
				<-time.After(8 * time.Second)
				l.wantSameReplica(before)

				powerOff(t, l.Bed, "h1")
				cut := time.Now()
				check := run.Progress()
				await(t, l.Bed, "g1 runs on h2", func(_ apiv1.Status, p *apiv1.ProtectionStatus) bool {
					return p != nil && p.Primary == "h2" && p.Phase != core.Recovering
				})
				if took := time.Since(cut); took > 10*time.Second {
					t.Errorf("g1 ran again after %v, want at most 10 s", took)
				}
				l.slowDown("h2", volume.Speed{})
				if r, err := run.Stop(); err == nil || errors.Is(err, diskload.ErrRebooted) {
					check = r
				} else {
					t.Error(err)
				}

				path, err := l.ReplicaImage("h2", "g1", "vda")
				must(t, err)
				image, err := os.Open(path)
				must(t, err)
				defer image.Close()
				must(t, check.Check(image))
				t.Logf("%d confirmed writes are on h2", check.Confirmed)
			})
		}
	}
}

func TestStatusNamesTheBottleneck(t *testing.T) {
	l := newLoadedLab(t)
	l.start(loadImage)
	tell(t, l.Bed, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	before := protectedNow(t, l.Bed)
	want := func(bottleneck apiv1.Bottleneck) {
		t.Helper()
		await(t, l.Bed, "the bottleneck is "+string(bottleneck), func(_ apiv1.Status, p *apiv1.ProtectionStatus) bool {
			return p != nil && p.Stats != nil && p.Stats.Bottleneck == bottleneck
		})
		text := bottleneck.Describe("h2")
		if bottleneck != "" && !strings.Contains(order(t, l.Bed, "h3", "status", "g1"), text) {
			t.Errorf("the status lacks %q", text)
		}
		until(t, l.Bed, func() error {
			events, err := l.Events(t.Context(), "h3")
			if bottleneck != "" && !slices.ContainsFunc(events, func(e core.Event) bool { return strings.Contains(e.Cause, text) }) {
				return errors.Join(err, fmt.Errorf("no event says %q", text))
			}
			return nil
		})
	}

	l.slowDown("h2", volume.HardDisk)
	run := l.run(diskload.Load{Depth: 32})
	want(apiv1.BottleneckBackupDisk)
	order(t, l.Bed, "h3", "status", "--check")
	_, err := run.Stop()
	must(t, err)
	want("")

	l.slowDown("h2", volume.Speed{})
	must(t, l.LimitLink(t.Context(), "h1", "200mbit"))
	run = l.run(diskload.Load{Size: 1 << 20, Sequential: true, Depth: 4})
	want(apiv1.BottleneckLink)
	_, err = run.Stop()
	must(t, err)
	l.wantSameReplica(before)
}

// addGuests starts and protects further load guests, and returns them after h2 has got a hard disk.
func (l *loadedLab) addGuests(n int) (guests []*diskload.Client) {
	for i := range n {
		name := fmt.Sprint("g", i+2)
		image := filepath.Join(filepath.Dir(loadImage), name+".raw")
		must(l.t, diskload.Fill(l.PathOn("h1", image), 1, l.span+1<<20, 0))
		g, err := l.StartLoadGuest(l.t.Context(), "h1", diskload.Guest{Name: name, Number: byte(151 + i), Disks: []string{image}})
		must(l.t, err)
		l.t.Cleanup(func() { g.Close() })
		tell(l.t, l.Bed, "h1", "protect", name, "--mode", "restart", "--backup", "h2")
		guests = append(guests, g)
	}
	l.slowDown("h2", volume.HardDisk)
	return guests
}

// wantShortBacklog flushes h2's device, as a failover would.
func (l *loadedLab) wantShortBacklog() {
	l.t.Helper()
	began := time.Now()
	onHost(l.t, l.Bed, "h2", "sync -f "+DiskDir)
	if took := time.Since(began); took > 8*time.Second {
		l.t.Errorf("got a backlog of %v, want a few seconds", took)
	}
	if events := order(l.t, l.Bed, "h3", "events"); strings.Contains(events, "could not wait") {
		l.t.Errorf("a replica was given up:\n%s", events)
	}
}

func TestBusyGuestsShareAHardDisk(t *testing.T) {
	l := newLoadedLab(t)
	l.span = 48 << 20
	l.start(loadImage)
	guests := l.addGuests(7)
	defer l.slowDown("h2", volume.Speed{})
	var runs []*diskload.Run
	for _, g := range guests { // Each sector needs a read on h2.
		runs = append(runs, g.Start(t.Context(), diskload.Load{Span: l.span, Size: 512, Depth: 64, PingEvery: time.Second}))
	}
	<-time.After(15 * time.Second)

	// QEMU has to complete all of this guest's writes before it can pause it.
	runs = append(runs, l.run(diskload.Load{Depth: 64}))
	tell(t, l.Bed, "h1", "protect", "g1", "--mode", "buffer", "--backup", "h2")
	for _, run := range runs {
		r, err := run.Stop()
		must(t, err)
		t.Logf("%.0f writes a second", r.PerSecond())
	}
	l.wantShortBacklog()
}

// One guest writes far faster than the backup host's disk, while g1 commits ten small transactions a second.
func TestBulkWriterDoesNotSilenceItsNeighbour(t *testing.T) {
	l := newLoadedLab(t)
	const bandwidth = 15e6
	l.slowDown("h2", volume.Speed{Seek: 4 * time.Millisecond, Bandwidth: bandwidth, Parallel: 1, ReadsFirst: true})
	defer l.slowDown("h2", volume.Speed{})
	protectEmpty := func(name string, number byte, mode string) *diskload.Client {
		image := filepath.Join(filepath.Dir(loadImage), name+".raw")
		onHost(t, l.Bed, "h1", fmt.Sprintf("mkdir -p %s && truncate -s %d %s", filepath.Dir(image), l.span, image))
		g, err := l.StartLoadGuest(t.Context(), "h1", diskload.Guest{Name: name, Number: number, Disks: []string{image}})
		must(t, err)
		t.Cleanup(func() { g.Close() })
		tell(t, l.Bed, "h1", "protect", name, "--mode", mode, "--backup", "h2")
		return g
	}
	l.guest = protectEmpty("g1", 150, "buffer")
	before := protectedNow(t, l.Bed)
	neighbour := protectEmpty("g2", 151, "restart")

	const duration = 35 * time.Second
	restore := neighbour.Start(t.Context(), diskload.Load{Span: l.span, Size: 1 << 20, Sequential: true, Depth: 4, Rate: 40})
	quiet, err := l.run(diskload.Load{Flush: true, Rate: 10, Duration: duration}).Wait()
	must(t, err)
	written := float64(restore.Progress().Completed<<20) / quiet.Took.Seconds()
	t.Logf("g1 was silent for %v, and its neighbour wrote %.1f MB/s", quiet.Silence, written/1e6)
	if quiet.Silence >= time.Second || written < bandwidth/2 {
		t.Error("want less than a second, and at least half of the disk's speed")
	}
	l.wantSameReplica(before)
	l.wantShortBacklog()
	_, err = restore.Stop()
	must(t, err)
}

func TestShortStallLeavesAShortBacklog(t *testing.T) {
	l := newLoadedLab(t)
	l.start(loadImage)
	tell(t, l.Bed, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	l.slowDown("h2", volume.HardDisk)
	run := l.run(diskload.Load{Depth: 32})
	<-time.After(8 * time.Second)

	device, err := l.Host("h2").Volume(DiskDir)
	must(t, err)
	must(t, device.SetSpeed(volume.Speed{Latency: 2 * time.Second, Parallel: 1}))
	<-time.After(time.Second)
	must(t, device.SetSpeed(volume.HardDisk))
	<-time.After(5 * time.Second)
	_, err = run.Stop()
	must(t, err)
	l.wantShortBacklog()
}
