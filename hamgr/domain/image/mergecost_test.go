package image

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

const costDisk = 64 << 20

// writeClusters makes a file a qcow2 image with these clusters. A negative number is a cluster of zeroes.
func writeClusters(t *testing.T, path string, numbers ...int) string {
	f, err := os.Create(path)
	must(t, err)
	defer f.Close()
	w, err := qcow2.NewWriter(f, costDisk, "")
	must(t, err)
	for _, n := range numbers {
		if n < 0 {
			must(t, w.Write(uint64(-n), nil))
		} else {
			must(t, w.Write(uint64(n), bytes.Repeat([]byte{1}, qcow2.Cluster)))
		}
	}
	must(t, w.Close())
	return path
}

func setFreeBytes(t *testing.T, free uint64) {
	before := freeBytes
	t.Cleanup(func() { freeBytes = before })
	freeBytes = func(string) (uint64, error) { return free, nil }
}

func TestMergeNeedsSpaceOnlyForWhatTheImageLacks(t *testing.T) {
	raw := func(prepare func(*os.File) error) func(*testing.T, string) {
		return func(t *testing.T, path string) {
			f, err := os.Create(path)
			must(t, err)
			must(t, errors.Join(prepare(f), f.Close()))
		}
	}
	clusters := func(numbers ...int) func(*testing.T, string) {
		return func(t *testing.T, path string) { writeClusters(t, path, numbers...) }
	}
	twoClusters := func(f *os.File) error { _, err := f.Write(bytes.Repeat([]byte{1}, 2*qcow2.Cluster)); return err }
	for name, c := range map[string]struct {
		own    Own
		create func(*testing.T, string)
		growth uint64 // in clusters
	}{
		"an empty qcow2 image":      {Own{Format: "qcow2"}, clusters(), 4},
		"a full qcow2 image":        {Own{Format: "qcow2"}, clusters(0, 1, 2, 100), 0},
		"a partly used qcow2 image": {Own{Format: "qcow2"}, clusters(1, -2, 7, 100), 2},
		"a sparse raw image":        {Own{Format: "raw"}, raw(func(f *os.File) error { return errors.Join(twoClusters(f), f.Truncate(costDisk)) }), 2},
		"a shorter raw image":       {Own{Format: "raw"}, raw(twoClusters), 2},
		"a preallocated raw image":  {Own{Format: "raw"}, raw(func(f *os.File) error { return unix.Fallocate(int(f.Fd()), 0, 0, costDisk) }), 0},
		"a block device":            {Own{Format: "qcow2", Block: true, Name: "/dev/vg/g1"}, clusters(), 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			o := ownOverlay{overlay: overlay{path: writeClusters(t, dir+"/overlay", 0, 1, 2, -50, 100), own: c.own}}
			o.own.Path = dir + "/image"
			c.create(t, o.own.Path)

			needed := c.growth * qcow2.Cluster * 9 / 8
			setFreeBytes(t, needed)
			_, err := o.checkAutomatic(t.Context())
			if must(t, err); needed > 0 {
				setFreeBytes(t, needed-1)
				_, err = o.checkAutomatic(t.Context())
				wantError(t, err, "could fill")
			}
		})
	}
}

func TestGrowthAgreesWithQEMU(t *testing.T) {
	if _, err := exec.LookPath("qemu-io"); err != nil {
		t.Skip("this test needs qemu-img and qemu-io")
	}
	const create, fill = "qemu-img create -q -f qcow2 ", " base 32M && qemu-io -c 'write 0 12M' base"
	for name, script := range map[string]string{
		"by default":            create + fill,
		"preallocated":          create + "-o preallocation=falloc" + fill,
		"as virt-install does":  create + "-o preallocation=metadata,lazy_refcounts=on" + fill,
		"with a snapshot":       create + fill + " && qemu-img snapshot -c monday base",
		"of version 2":          create + "-o compat=0.10" + fill,
		"with large clusters":   create + "-o cluster_size=1M" + fill,
		"with smaller clusters": create + "-o cluster_size=16k" + fill,
		"with subclusters":      create + "-o extended_l2=on" + fill,
		"compressed":            create + fill + " && qemu-img convert -c -O qcow2 base packed && mv packed base",
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			run := func(script string) uint64 {
				if text, err := exec.CommandContext(t.Context(), "sh", "-c", script+" && sync base").CombinedOutput(); err != nil {
					t.Fatalf("%s: %v", text, err)
				}
				f, err := openSparse("base", os.O_RDONLY)
				must(t, err)
				defer f.Close()
				return f.used
			}
			before := run(script + " && " + create + "-o extended_l2=on,cluster_size=16k -b base -F qcow2 overlay" +
				" && qemu-io -c 'write 8M 8M' -c 'write 20M 2M' overlay")
			w, err := ownOverlay{overlay: overlay{path: "overlay"}}.survey(t.Context())
			must(t, err)
			got, err := growthOf(t.Context(), "base", "qcow2", w)
			must(t, err)
			const slack = 256 << 10 // for tables
			if want := run("qemu-img commit -q overlay") - before; got+slack < want || got > want+slack || w.fragments != 2 {
				t.Errorf("got a growth of %d bytes in %d fragments, want %d in 2", got, w.fragments, want)
			}
		})
	}
}

func TestMergeIsEstimatedByFragmentsAndBytes(t *testing.T) {
	g := newReturnedGuest(t)
	if s, err := speedOf(writeClusters(t, t.TempDir()+"/image", 0, 1, 2, 3)); s.perRequest < 0 || s.perMiB < 0 || err != nil {
		t.Errorf("got the speed %+v and %v, want no error", s, err)
	}
	before := speedOf
	t.Cleanup(func() { speedOf = before })
	speedOf = func(string) (speed, error) { return speed{perRequest: time.Second, perMiB: time.Minute}, nil }

	numbers := []int{0, -10, 20}
	for n := range 14 {
		numbers = append(numbers, 21+n)
	}
	o := ownOverlay{overlay: overlay{path: writeClusters(t, t.TempDir()+"/overlay", numbers...), own: g.own}}
	must(t, os.Remove(g.note.Overlay))
	took, err := o.estimate(t.Context(), g.host, g.note.UUID)
	if want := 2 * (3*time.Second + time.Minute); took.Round(time.Second) != want || err != nil {
		t.Errorf("got %v and %v, want %v to read and write 1 MiB in 3 fragments", took, err, want)
	}

	speedOf = func(string) (speed, error) { return speed{}, errStepFailed }
	_, err = o.estimate(t.Context(), g.host, g.note.UUID)
	wantError(t, err, errStepFailed.Error())
	o.own.Damage = "a wrong count"
	_, err = o.estimate(t.Context(), g.host, g.note.UUID)
	wantError(t, err, o.own.Damage)
}

func TestOnlyDisksThatCanBeMergedAreEstimated(t *testing.T) {
	g := newReturnedGuest(t)
	g.changeOwn(func(o *Own) { o.Size = 1 << 20 })
	if disks, _, err := EstimateReturn(t.Context(), g.host, g.inspect()); disks != 0 || err == nil {
		t.Errorf("got %d disks and %v, want none while it is unknown whether QEMU has found the image sound", disks, err)
	}
	g.withQEMU()
	if disks, _, err := EstimateReturn(t.Context(), g.host, g.inspect()); disks != 1 || err != nil {
		t.Errorf("got %d disks and %v, want one", disks, err)
	}
	setFreeBytes(t, 1)
	if disks, _, err := EstimateReturn(t.Context(), g.host, g.inspect()); disks != 0 || !strings.Contains(err.Error(), "could fill") {
		t.Errorf("got %d disks and %v, want none for lack of space", disks, err)
	}
}

func TestImageThatCouldChangeUnnoticedIsMergedOnlyOnRequest(t *testing.T) {
	g := newReturnedGuest(t)
	g.withQEMU()
	g.changeOwn(func(o *Own) { o.Unfit = "it is a thin volume" })
	if disks, _, err := EstimateReturn(t.Context(), g.host, g.inspect()); disks != 0 {
		t.Errorf("got %d disks and %v, want none", disks, err)
	}
	wantError(t, g.runReturn(t.Context(), time.Hour), "only on request")
	g.wantUntouchedImage()
	must(t, g.runReturn(t.Context(), 0))
	g.wantDisk(true)
}

func TestDiskThatHasOutgrownItsDeviceIsNotMerged(t *testing.T) {
	g := newReturnedGuest(t)
	g.withQEMU()
	g.changeOwn(func(o *Own) { o.Block, o.Format = true, "raw" })
	overlay, err := os.OpenFile(g.note.Overlay, os.O_WRONLY, 0)
	must(t, err)
	must(t, errors.Join(qcow2.WriteSize(overlay, 1<<20), overlay.Close()))

	advice := "extend " + g.own.Aside + " to 1048576 bytes"
	_, err = PlanReturn(t.Context(), g.host, g.inspect())
	wantError(t, err, advice)
	wantError(t, g.runReturn(t.Context(), 0), advice)
	g.wantUntouchedImage()

	must(t, os.Truncate(g.own.Aside, 1<<20))
	_, err = PlanReturn(t.Context(), g.host, g.inspect())
	must(t, err)
}

// enterCostDir changes to a new directory, in which no file may be open when the test ends.
func enterCostDir(t *testing.T) {
	dir, percent := realTempDir(t), debug.SetGCPercent(-1) // A finalizer would close a forgotten file.
	t.Chdir(dir)
	t.Cleanup(func() {
		defer debug.SetGCPercent(percent)
		descriptors, err := filepath.Glob("/proc/self/fd/*")
		must(t, err)
		for _, fd := range descriptors {
			if path, _ := os.Readlink(fd); filepath.Dir(path) == dir {
				t.Errorf("%s is still open", path)
			}
		}
	})
}

// writeWithHoles creates a raw image of a size in clusters, which has data only in the listed ones.
func writeWithHoles(t *testing.T, path string, size int64, numbers ...int64) string {
	f, err := os.Create(path)
	must(t, err)
	for _, n := range numbers {
		_, err := f.WriteAt(bytes.Repeat([]byte{1}, qcow2.Cluster), n*qcow2.Cluster)
		must(t, err)
	}
	must(t, errors.Join(f.Truncate(size*qcow2.Cluster), f.Close()))
	return path
}

// writeWithoutTable creates a qcow2 image that ends before its only level 2 table.
func writeWithoutTable(t *testing.T, path string) string {
	image := make([]byte, qcow2.Cluster)
	copy(image, qcow2.Header{ClusterBits: 16, Size: costDisk, L1Offset: 512, L1Entries: 1}.Bytes())
	binary.BigEndian.PutUint64(image[512:], qcow2.Cluster)
	must(t, os.WriteFile(path, image, 0o600))
	return path
}

func clusterSpan(first, end uint64) span { return span{first * qcow2.Cluster, end * qcow2.Cluster} }

// searchingHoles runs do, and counts its searches for holes and data. They fail unless errno is 0.
func searchingHoles(t *testing.T, errno unix.Errno, do func()) (searches int) {
	must(t, inject.Calls([]int32{unix.SYS_LSEEK}, func(n inject.Notification) unix.Errno {
		if n.Args[2] != unix.SEEK_DATA && n.Args[2] != unix.SEEK_HOLE {
			return 0
		}
		searches++
		return errno
	}, do))
	return searches
}

func TestSurveyListsWhatAMergeCopies(t *testing.T) {
	enterCostDir(t)
	writeClusters(t, "overlay", 0, 1, -2, 3, -50, 100)
	for name, c := range map[string]struct {
		overlay overlay
		want    mergeWork
	}{
		"into a file": {
			overlay{path: "overlay"},
			mergeWork{costDisk, []span{clusterSpan(0, 2), clusterSpan(3, 4), clusterSpan(100, 101)}, 4 * qcow2.Cluster, 3},
		},
		"into a device": {
			overlay{path: "overlay", own: Own{Block: true}},
			mergeWork{costDisk, []span{clusterSpan(0, 4), clusterSpan(50, 51), clusterSpan(100, 101)}, 6 * qcow2.Cluster, 3},
		},
		"a table is not written yet": {overlay{path: writeWithoutTable(t, "new")}, mergeWork{size: costDisk}},
		"unknown tables": {
			overlay{path: writeWithHoles(t, "unknown", 8, 1, 2), own: Own{Size: costDisk}}, mergeWork{costDisk, nil, 2 * qcow2.Cluster, 2},
		},
	} {
		if got, err := (ownOverlay{overlay: c.overlay}).survey(t.Context()); !reflect.DeepEqual(got, c.want) || err != nil {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, c.want)
		}
	}
}

func TestGrowthIsOverestimatedIfSomethingIsUnknown(t *testing.T) {
	enterCostDir(t)
	writeWithHoles(t, "raw", 64, 0, 1, 2)
	must(t, os.Truncate(writeClusters(t, "qcow2", 0, 1, 2, 3), costDisk))
	must(t, os.Truncate(writeClusters(t, "nested", 10), costDisk))
	writeWithHoles(t, "empty", 0)
	known := mergeWork{data: []span{clusterSpan(0, 4)}, bytes: 4 * qcow2.Cluster}
	unknown := mergeWork{bytes: known.bytes}
	for name, c := range map[string]struct {
		path, format string
		work         mergeWork
		search       unix.Errno
		want         uint64 // in clusters
	}{
		"raw":                        {"raw", "raw", known, 0, 1},
		"raw, unknown writes":        {"raw", "raw", unknown, 0, 4},
		"raw, unknown holes":         {"raw", "raw", known, unix.EINVAL, 4},
		"raw, with qcow2 as content": {"nested", "raw", mergeWork{data: []span{clusterSpan(1, 4)}}, 0, 0},
		"qcow2":                      {"qcow2", "qcow2", known, 0, 0},
		"qcow2, unknown writes":      {"qcow2", "qcow2", unknown, 0, 4},
		"qcow2, unknown holes":       {"qcow2", "qcow2", known, unix.EINVAL, 4},
		"qcow2, unknown tables":      {"empty", "qcow2", known, 0, 4},
	} {
		searchingHoles(t, c.search, func() {
			if got, err := growthOf(t.Context(), c.path, c.format, c.work); got != c.want*qcow2.Cluster || err != nil {
				t.Errorf("%s: got %d bytes and %v, want %d clusters", name, got, err, c.want)
			}
		})
	}
}

func TestMergeIsNotAutomaticIfItsCostIsUnknown(t *testing.T) {
	enterCostDir(t)
	writeClusters(t, "overlay", 0)
	must(t, unix.Mkfifo("fifo", 0o600))
	before := freeBytes
	t.Cleanup(func() { freeBytes = before })
	freeBytes = func(string) (uint64, error) { return 0, errStepFailed }
	for _, c := range []struct {
		overlay, image string
		want           error
	}{
		{"missing", writeClusters(t, "image"), os.ErrNotExist},
		{"overlay", "missing", os.ErrNotExist},
		{"overlay", "fifo", unix.ESPIPE},
		{"overlay", writeWithoutTable(t, "truncated"), io.EOF},
		{"overlay", "image", errStepFailed},
	} {
		o := ownOverlay{overlay: overlay{path: c.overlay, own: Own{Path: c.image, Format: "qcow2"}}}
		if _, err := o.checkAutomatic(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("%s into %s: got %v, want %v", c.overlay, c.image, err, c.want)
		}
	}
}

func TestReadingTheCostOfAMergeIsInterrupted(t *testing.T) {
	enterCostDir(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, path := range []string{writeClusters(t, "data", 1), writeClusters(t, "zeroes", -1)} {
		_, err := ownOverlay{overlay: overlay{path: path}}.survey(ctx)
		wantError(t, err, "canceled")
	}
	_, err := growthOf(ctx, "data", "qcow2", mergeWork{data: []span{clusterSpan(0, 1)}})
	wantError(t, err, "canceled")
}

func TestOverlayIsExpectedToDoubleUpToItsDisk(t *testing.T) {
	enterCostDir(t)
	const used = 4 * qcow2.Cluster
	for size, want := range map[uint64]uint64{costDisk: used, used + 512: 512, 512: 0} {
		image := bytes.Repeat([]byte{1}, used)
		copy(image, qcow2.Header{Size: size}.Bytes())
		must(t, os.WriteFile("overlay", image, 0o600))
		if got, err := ExpectedGrowth("overlay"); got != want || err != nil {
			t.Errorf("got %d and %v for a disk of %d bytes, want %d", got, err, size, want)
		}
	}
	_, err := ExpectedGrowth("missing")
	wantError(t, err, "no such file")
}

func TestOnlyARawDeviceMustBeAsLargeAsItsDisk(t *testing.T) {
	enterCostDir(t)
	writeClusters(t, "overlay")
	writeWithHoles(t, "small", 1)
	for _, c := range []struct {
		overlay string
		own     Own
		err     string
	}{
		{"overlay", Own{Path: "small", Format: "raw", Block: true}, "extend small"},
		{"overlay", Own{Path: "small", Format: "host_device", Block: true}, "extend small"},
		{"overlay", Own{Path: "small", Format: "qcow2", Block: true}, ""},
		{"overlay", Own{Path: "small", Format: "raw"}, ""},
		{"overlay", Own{Path: "missing", Format: "raw", Block: true}, "no such file"},
		{"missing", Own{Path: "small", Format: "raw", Block: true}, "no such file"},
		{"small", Own{Path: "small", Format: "raw", Block: true}, "not an image"},
	} {
		wantError(t, ownOverlay{overlay: overlay{path: c.overlay, own: c.own}}.checkFits(t.Context()), c.err)
	}
}

func openForCost(t *testing.T, path string) *sparseFile {
	f, err := openSparse(path, os.O_RDONLY)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func TestHolesAreFoundInAnyOrderAndRemembered(t *testing.T) {
	f := openForCost(t, writeWithHoles(t, t.TempDir()+"/image", 8, 1, 4, 5))
	for i, step := range []struct {
		part     span
		holes    uint64 // in clusters
		searches int
	}{
		{clusterSpan(2, 3), 1, 2}, {clusterSpan(3, 6), 1, 0}, {clusterSpan(0, 2), 1, 2}, {clusterSpan(1, 10), 6, 3},
	} {
		var got uint64
		searches := searchingHoles(t, 0, func() { got = f.holesIn(step.part.start, step.part.end-step.part.start) })
		if got != step.holes*qcow2.Cluster || searches != step.searches {
			t.Errorf("step %d: got %d bytes after %d searches, want %+v", i, got, searches, step)
		}
	}
}

func TestStorageThatHidesItsHolesIsRecognized(t *testing.T) {
	f := openForCost(t, writeWithHoles(t, t.TempDir()+"/image", 2, 0, 1))
	if !f.showsHoles() {
		t.Error("got hidden holes in a file that is fully allocated")
	}
	if f.used /= 2; f.showsHoles() {
		t.Error("got visible holes in a file that reports none, but is half allocated")
	}

	f = openForCost(t, writeWithHoles(t, t.TempDir()+"/image", 2, 0))
	var holes uint64
	searchingHoles(t, unix.EINVAL, func() { holes = f.holesIn(0, f.size) })
	device := openForCost(t, "/dev/zero") // Each search succeeds, and returns 0.
	device.size = qcow2.Cluster
	if holes += device.holesIn(0, device.size); holes != 0 {
		t.Errorf("got %d bytes in holes, want none where searches do not work", holes)
	}
}

// ownCounter returns a number from a file in /proc/self.
func ownCounter(t *testing.T, file, name string) (n int64) {
	text, err := os.ReadFile("/proc/self/" + file)
	must(t, err)
	_, rest, _ := strings.Cut(string(text), name+":")
	_, err = fmt.Sscan(rest, &n)
	must(t, err)
	return n
}

func TestSpeedIsMeasuredByDirectReads(t *testing.T) {
	enterCostDir(t)
	must(t, os.WriteFile("image", bytes.Repeat([]byte{1}, 4*jobRequestSize), 0o600))
	_, err := speedOf("missing")
	wantError(t, err, "no such file")
	dir, err := os.Getwd()
	must(t, err)
	must(t, inject.Files(dir, func(inject.Call) unix.Errno { return unix.EINVAL }, func() {
		if s, err := speedOf(dir + "/image"); s != (speed{}) || err != nil {
			t.Errorf("got %+v and %v without direct I/O, want an unknown speed", s, err)
		}
	}))

	f, err := openSparse("image", os.O_RDONLY|unix.O_DIRECT)
	if err != nil {
		t.Skip("this test needs direct I/O:", err)
	}
	f.Close()
	check.Until(t, "large reads take longer than small ones", func() bool {
		s, err := speedOf("image")
		must(t, err)
		return s.perRequest > 0 && s.perMiB > 0
	})
}

func TestTimedReadsAreCompleteAndFreeTheirBuffers(t *testing.T) {
	const rounds, size = 16, 5 * jobRequestSize / 2
	path := t.TempDir() + "/image"
	must(t, os.WriteFile(path, bytes.Repeat([]byte{1}, size), 0o600))
	f := openForCost(t, path)

	read, memory := ownCounter(t, "io", "rchar"), ownCounter(t, "status", "RssAnon")
	for range rounds {
		f.timePerRead(4, jobRequestSize)
	}
	if got := (ownCounter(t, "io", "rchar") - read) / rounds; got < 2*jobRequestSize || got >= size {
		t.Errorf("got %d bytes in each round, want the two whole requests that the file has", got)
	}
	if kept := (ownCounter(t, "status", "RssAnon") - memory) << 10; kept > rounds*2*jobRequestSize {
		t.Errorf("got %d more bytes of memory, want the buffers to be freed", kept)
	}
	if took := f.timePerRead(1, 1<<60); took != 0 {
		t.Errorf("got %v without a buffer, want an unknown time", took)
	}
}
