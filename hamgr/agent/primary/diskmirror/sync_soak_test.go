//go:build soak

package diskmirror

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/blockjob/blockjobtest"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

const (
	busyDiskSize = 32 << 30
	// tableReach is the part of a disk that one table of a qcow2 image describes. The test's images have data in each
	// such part, so that a job's scan has to read many tables.
	tableReach = 512 << 20
	busyWrite  = 4096
	// sharedOnly is the offset of a block that only the shared image contains.
	sharedOnly = 1 << 20
	busyDevice = "-d /machine/peripheral/virtio-disk0/virtio-backend"
)

func TestMain(m *testing.M) {
	lab.Init()
	os.Exit(m.Run())
}

func TestSyncSurvivesEveryInterruption(t *testing.T) {
	t.Run("qcow2", syncScenario(blockjobtest.Qcow2, false).AtEachStep)
	t.Run("overlay", syncScenario(blockjobtest.Overlay, false).AtEachStep)
}

// TestNoBlockJobLosesAWrite runs each kind of block job under random writes, with a QEMU that does not track writes
// while a job scans its source. The guest has no operating system; QEMU writes on its behalf.
func TestNoBlockJobLosesAWrite(t *testing.T) {
	if !labtest.On(lab.Container) {
		runWithOldQEMU(t)
		return
	}
	host, err := virt.Open(t.Context(), "qemu:///system")
	check.Must(t, err)
	defer host.Close()

	for _, c := range []struct {
		name   string
		source string // see newBusyImage
		rounds int
		run    func(*busyGuest) (result string)
	}{
		{"sync", "overlay", 20, (*busyGuest).syncOverlay},
		{"merge", "overlay", 20, (*busyGuest).merge},
		{"move", "qcow2", 20, (*busyGuest).move},
		{"move of a raw image", "raw", 3, (*busyGuest).move},
		{"interrupted move", "qcow2", 3, (*busyGuest).interruptedMove},
		{"merge into a blank image", "overlay", 3, (*busyGuest).mergeIntoBlank},
		{"merge left by another process", "overlay", 3, (*busyGuest).mergeLeftover},
	} {
		t.Run(c.name, func(t *testing.T) {
			from := newBusyImage(t, c.source)
			host.Images.Own = filepath.Dir(from.path)
			var lost []int
			failed, writes := 0, 0
			for round := range c.rounds {
				g := startBusyGuest(t, host, from, uint64(round))
				lost = append(lost, g.missingIn(c.run(g)))
				failed, writes = failed+min(lost[round], 1), writes+len(g.written)
			}
			t.Logf("%d of %d rounds lost writes; %d writes in total", failed, c.rounds, writes)
			if failed > 0 {
				t.Errorf("got %v lost writes in the rounds, want none", lost)
			}
		})
	}
}

// runWithOldQEMU runs the calling test on a host that has QEMU 10.0.2.
func runWithOldQEMU(t *testing.T) {
	prepared, err := lab.Prepare(t.Context(), os.Stderr)
	check.Must(t, err)
	old, err := lab.PrepareOld(t.Context(), os.Stderr)
	check.Must(t, err)
	self, err := os.Executable()
	check.Must(t, err)

	binds := []lab.Bind{old, {From: filepath.Dir(self), To: "/opt/test"}}
	l, err := lab.Up(t.Context(), lab.Spec{Root: prepared.Root, RunDir: t.TempDir(), Hosts: 1, Binds: binds})
	check.Must(t, err)
	defer l.Down()
	run := l.Host("h1").Command(t.Context(), "env", "TMPDIR=/var/tmp", labtest.Variable+"="+string(lab.Container),
		"/opt/test/"+filepath.Base(self), "-test.v", "-test.run=^"+t.Name()+"$/"+os.Getenv(labtest.Only))
	run.Stdout = t.Output()
	run.Stderr = run.Stdout
	check.Must(t, run.Run())
}

// busyImage is the disk with which each round starts.
type busyImage struct {
	path, format string
	shared       string // the backing image, if there is one
	content      []byte // of a qcow2 image
	written      []uint64
}

// newBusyImage prepares a "raw" or a "qcow2" image, or an "overlay" on a shared image.
func newBusyImage(t *testing.T, kind string) busyImage {
	i := busyImage{path: filepath.Join(t.TempDir(), "vda.qcow2"), format: "qcow2"}
	if kind == "raw" {
		return busyImage{path: filepath.Join(t.TempDir(), "vda.raw"), format: "raw"}
	}
	options := map[string]any{"driver": "qcow2", "file": "file", "size": busyDiskSize}
	if kind == "overlay" {
		i.shared = filepath.Join(t.TempDir(), "shared.raw")
		createSparse(t, i.shared)
		options["backing-file"], options["backing-fmt"] = i.shared, "raw"
	}

	check.Must(t, os.WriteFile(i.path, nil, 0o600))
	p, err := qmp.StartProcess(t.Context(), []string{lab.BookwormBackports.Emulator(), "-machine", "none", "-nodefaults",
		"-display", "none", "-blockdev", "driver=file,node-name=file,filename=" + i.path})
	check.Must(t, err)
	defer p.Stop()
	socket, err := qmp.NewSocket(t.Context(), p.Monitor)
	check.Must(t, err)
	c := qmp.New(socket)
	check.Must(t, c.Execute(t.Context(), "blockdev-create", map[string]any{"job-id": "create", "options": options}, nil))
	check.Until(t, "the image is created", func() bool {
		return c.Execute(t.Context(), "job-dismiss", map[string]any{"id": "create"}, nil) == nil
	})

	node := map[string]any{"driver": "qcow2", "node-name": "disk", "file": "file"}
	check.Must(t, c.Execute(t.Context(), "blockdev-add", node, nil))
	for offset := uint64(0); offset < busyDiskSize; offset += tableReach {
		check.Must(t, qemuIO(t.Context(), c, "disk", writeCommand("write", offset)))
		i.written = append(i.written, offset)
	}
	check.Must(t, qemuIO(t.Context(), c, "disk", "flush"))
	i.content, err = os.ReadFile(i.path)
	check.Must(t, err)
	return i
}

// reset undoes the previous round.
func (i busyImage) reset(t *testing.T) {
	if i.format == "raw" {
		createSparse(t, i.path)
		return
	}
	check.Must(t, os.WriteFile(i.path, i.content, 0o600))
	if i.shared != "" {
		createSparse(t, i.shared)
	}
}

func createSparse(t *testing.T, path string) {
	check.Must(t, os.WriteFile(path, append(make([]byte, sharedOnly), patternAt(sharedOnly)...), 0o600))
	check.Must(t, os.Truncate(path, busyDiskSize))
}

func patternAt(offset uint64) []byte {
	return bytes.Repeat([]byte{byte(1 + offset/busyWrite%251)}, busyWrite)
}

func writeCommand(verb string, offset uint64) string {
	return fmt.Sprintf("%s -q -P %d %d %d", verb, patternAt(offset)[0], offset, busyWrite)
}

func qemuIO(ctx context.Context, c *qmp.Client, device, command string) error {
	line := map[string]any{"command-line": fmt.Sprintf("qemu-io %s %q", device, command)}
	var said string
	if err := c.Execute(ctx, "human-monitor-command", line, &said); err != nil || said == "" {
		return err
	}
	return fmt.Errorf("%s: %s", command, said)
}

// busyGuest is a guest that writes to random blocks of its disk.
type busyGuest struct {
	t       *testing.T
	host    *virt.Host
	image   busyImage
	info    virt.Info
	monitor *qmp.Client // a second one, so that the writes do not wait for libvirt

	stopWriting func()
	written     []uint64 // valid after stopWriting
}

const busyDomain = `<domain type='qemu' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
<name>busy</name><memory unit='MiB'>32</memory><os><type arch='x86_64' machine='pc'>hvm</type></os>
<devices><emulator>%s</emulator><controller type='usb' model='none'/><memballoon model='none'/>
<disk type='file'><driver type='%s' cache='none' discard='unmap'/><source file='%s'/><target dev='vda'/></disk></devices>
<qemu:commandline><qemu:arg value='-qmp'/><qemu:arg value='unix:%s,server=on,wait=off'/></qemu:commandline></domain>`

func startBusyGuest(t *testing.T, host *virt.Host, from busyImage, seed uint64) *busyGuest {
	from.reset(t)
	address := filepath.Join(t.TempDir(), "m")
	text := fmt.Sprintf(busyDomain, lab.BookwormBackports.Emulator(), from.format, from.path, address)
	check.Must(t, host.WithConnectionUnbounded(func(c *libvirt.Connect) error {
		d, err := c.DomainCreateXML(text, 0)
		if err != nil {
			return err
		}
		return d.Free()
	}))
	t.Cleanup(func() { _ = host.Destroy(context.Background(), "busy") }) // It is gone, unless the test has failed.
	info, err := host.Inspect(t.Context(), "busy")
	check.Must(t, err)

	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: address, Net: "unix"})
	check.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	socket, err := qmp.NewSocket(t.Context(), conn)
	check.Must(t, err)

	g := &busyGuest{t: t, host: host, image: from, info: info, monitor: qmp.New(socket)}
	g.written = append(g.written, from.written...)
	g.startWriting(seed)
	return g
}

// startWriting writes about 500 blocks per second. It writes to the first eighth of the disk, which a scan passes early.
func (g *busyGuest) startWriting(seed uint64) {
	var stop atomic.Bool
	done := make(chan error, 1)
	go func() {
		random, tick := rand.New(rand.NewPCG(seed, 0)), time.NewTicker(2*time.Millisecond)
		defer tick.Stop()
		var err error
		for ; err == nil && !stop.Load(); <-tick.C {
			var status struct{ Running bool }
			if err = g.monitor.Execute(g.t.Context(), "query-status", nil, &status); !status.Running {
				continue // A merge needs a pause without writes.
			}
			offset := 2*sharedOnly + random.Uint64N(busyDiskSize/8/busyWrite)*busyWrite
			g.written = append(g.written, offset)
			err = qemuIO(g.t.Context(), g.monitor, busyDevice, writeCommand("aio_write", offset))
		}
		done <- err
	}()

	g.stopWriting = func() {
		stop.Store(true)
		check.Must(g.t, check.Receive(g.t, done, "the guest stops writing"))
		check.Must(g.t, qemuIO(g.t.Context(), g.monitor, busyDevice, "aio_flush"))
	}
}

// missingIn ends the guest, and returns how many of its writes a raw image lacks. It then deletes that image.
func (g *busyGuest) missingIn(path string) (missing int) {
	var nodes []struct{ Drv string }
	check.Must(g.t, g.monitor.Execute(g.t.Context(), "query-named-block-nodes", nil, &nodes))
	for _, n := range nodes {
		if n.Drv == "null-co" {
			g.t.Error("the job has left its node of zeroes")
		}
	}
	check.Must(g.t, g.host.Destroy(g.t.Context(), g.info.Name))
	for _, offset := range g.written {
		if !hasBlock(g.t, path, offset) {
			missing++
		}
	}
	check.Must(g.t, os.Remove(path))
	return missing
}

func hasBlock(t *testing.T, path string, offset uint64) bool {
	f, err := os.Open(path)
	check.Must(t, err)
	defer f.Close()
	got := make([]byte, busyWrite)
	_, err = f.ReadAt(got, int64(offset))
	check.Must(t, err)
	return bytes.Equal(got, patternAt(offset))
}

func (g *busyGuest) merge() string {
	shared := g.mergeOverlay()
	if !hasBlock(g.t, shared, sharedOnly) {
		g.t.Error("the shared image has lost its own data")
	}
	return shared
}

func (g *busyGuest) mergeOverlay() string {
	merged, err := image.MergeOverlays(g.t.Context(), g.host, g.info.Name, g.info.UUID, func() {})
	check.Must(g.t, err)
	g.stopWriting()
	if len(merged) != 1 {
		g.t.Errorf("got the merged overlays %q, want one", merged)
	}
	return g.image.shared
}

func (g *busyGuest) mergeIntoBlank() string {
	shared, err := os.OpenFile(g.image.shared, os.O_WRONLY, 0)
	check.Must(g.t, err)
	defer shared.Close()
	check.Must(g.t, unix.Fallocate(int(shared.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, busyDiskSize))
	return g.mergeOverlay()
}

// mergeLeftover finds a job that was started without precautions, as earlier releases did.
func (g *busyGuest) mergeLeftover() string {
	check.Must(g.t, g.host.WithDomain(g.t.Context(), g.info.Name, "merge", func(d *libvirt.Domain) error {
		return d.BlockCommit("vda", "", "", 0, libvirt.DOMAIN_BLOCK_COMMIT_ACTIVE|libvirt.DOMAIN_BLOCK_COMMIT_SHALLOW)
	}))
	return g.merge()
}

func (g *busyGuest) move() string { return g.moveTo(g.t.TempDir()) }

func (g *busyGuest) planMove(dir string) apiv1.MovedDisk {
	request := apiv1.DiskMoveRequest{Dir: dir, Disk: "vda", Format: "raw"}
	plan, err := image.PlanMove(g.t.Context(), g.host, g.info.Name, request, nil)
	check.Must(g.t, err)
	return plan[0]
}

func (g *busyGuest) moveTo(dir string) string {
	move := g.planMove(dir)
	check.Must(g.t, image.Relocate(g.t.Context(), g.host, g.info.Name, move, nil))
	g.stopWriting()
	return move.To
}

// interruptedMove stops the daemon during the copy. The next one looks for abandoned moves, and is asked to continue.
func (g *busyGuest) interruptedMove() string {
	dir := g.t.TempDir()
	ctx, stop := context.WithCancel(g.t.Context())
	defer stop()
	if image.Relocate(ctx, g.host, g.info.Name, g.planMove(dir), func(_, _ uint64) { stop() }) == nil {
		g.t.Fatal("the move was not interrupted")
	}
	check.Must(g.t, image.RemoveAbandoned(g.t.Context(), g.host, func(string) bool { return false }))
	return g.moveTo(dir)
}

func (g *busyGuest) syncOverlay() string {
	replica := g.sync()
	if hasBlock(g.t, replica, sharedOnly) {
		g.t.Error("got data of the shared image in the replica, want only the overlay")
	}
	return replica
}

// sync runs a session up to its first commit, and returns the replica.
func (g *busyGuest) sync() string {
	t := g.t
	replica, err := storage.CreateDisksIn(t.TempDir(), "a", []wire.Disk{{Target: "vda", Size: busyDiskSize}}, nil)
	check.Must(t, err)
	defer replica.Close()
	ours, theirs := check.Pipe()
	sender := wire.NewSender(ours)
	defer sender.Close()
	go func() { _ = commitDisks(theirs, replica) }() // The sender notices a failure.

	volumes, err := image.Disks(t.Context(), g.host, g.info)
	check.Must(t, err)
	var policy core.Protection
	policy.Domain, policy.Mode = g.info.Name, core.ModeRestart
	ctx, abort := context.WithCancelCause(t.Context())
	m := &Mirror{
		ctx: ctx, libvirt: g.host, log: slog.New(slog.DiscardHandler), health: fakeHealth{}, queue: newQueue(ctx, abort),
		synced: new(atomic.Pointer[Mirror]), exporting: new(sync.Mutex),
		monitor: func() *qmp.Client { return g.host.Monitor(g.info.Name) },
		session: Session{
			ID: "a", Policy: policy, Info: g.info,
			Volumes: volumes, Sender: sender, Abort: abort, Progress: func(_, _ uint64) {},
		},
	}
	defer m.Close(false)
	defer abort(nil)
	_, err = m.Sync()
	check.Must(t, err)
	g.stopWriting()
	check.Must(t, commitFirstEpoch(m))
	return replica.Path(0)
}
