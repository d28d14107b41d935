package image

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/qcow2"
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
