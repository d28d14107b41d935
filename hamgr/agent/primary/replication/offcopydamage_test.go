package replication

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

// checkDisks is the periodic check of the guest's disks.
func (s *offSite) checkDisks() apiv1.GuestDisks {
	s.t.Helper()
	last := image.LastRun{Host: "h1", UUID: offUUID, Generation: s.Guest("g1").Generation, AwaitsSession: true}
	report, err := image.CheckNewest(s.t.Context(), s.node.Libvirt, "g1", last, "h1", false)
	check.Must(s.t, err)
	return report
}

var filledAt = time.Unix(1_500_000_000, 0)

// fill gives the image data, and records it as the guest's newest.
func (s *offSite) fill() {
	check.Must(s.t, os.WriteFile(s.image, bytes.Repeat([]byte("data"), 1<<18), 0o600))
	check.Must(s.t, os.Chtimes(s.image, time.Time{}, filledAt))
	s.recordDisks()
}

// mountOverImage puts a file system of its own in the place of the image's directory.
func (s *offSite) mountOverImage() (unmount func()) {
	check.NeedRoot(s.t)
	dir := strings.TrimSuffix(s.image, "/vda.raw")
	check.Must(s.t, unix.Mount("none", dir, "tmpfs", 0, ""))
	unmount = func() { _ = unix.Unmount(dir, unix.MNT_DETACH) } // The test may have unmounted it.
	s.t.Cleanup(unmount)
	return unmount
}

func TestDamagedImageOfAStoppedGuestDoesNotReplaceItsReplica(t *testing.T) {
	for name, prepare := range map[string]func(*offSite) (damage func() error){
		"an edit in place": func(s *offSite) func() error {
			return func() error { return exec.Command("truncate", "-s", "2M", s.image).Run() }
		},
		"an empty image in the place of a lost one": func(s *offSite) func() error {
			return func() error {
				check.Must(s.t, os.Remove(s.image))
				s.checkDisks()
				return exec.Command("truncate", "-s", "1M", s.image).Run()
			}
		},
		"an erased image": func(s *offSite) func() error {
			return func() error { return os.WriteFile(s.image, make([]byte, 1<<20), 0o600) }
		},
		"an older file below the mount point": func(s *offSite) func() error {
			unmount := s.mountOverImage()
			return func() error { unmount(); return nil }
		},
	} {
		for _, kind := range []core.Kind{core.CopyOff, core.MoveOff} {
			t.Run(name+"/"+string(kind), func(t *testing.T) {
				s := newOffSite(t)
				damage := prepare(s)
				s.fill()
				replica := s.transfer(core.CopyOff).Generation
				check.Must(t, damage())
				found := s.checkDisks().Disks[0].Error
				if (found == "") != (name == "an edit in place") {
					t.Fatalf("got the error %q from the check of the disks", found)
				}

				s.committed = false
				p := s.transfer(kind)
				kept := !s.committed || s.State().CopyDiverged("g1", offUUID, "h3", replica)
				if kept != (found != "") {
					t.Errorf("got a commit: %t, the primary %s and %+v, although the check says %q; want the old replica kept",
						s.committed, p.Primary, p.Spare, found)
				}
				if found == "" {
					return
				}
				if !strings.Contains(p.Transfer.Problem, "hamgr disks g1 --keep-older") {
					t.Errorf("got the problem %q, want its remedy", p.Transfer.Problem)
				}

				last := image.LastRun{Host: "h1", UUID: offUUID, Generation: p.Generation, AwaitsSession: true}
				_, err := image.CheckNewest(t.Context(), s.node.Libvirt, "g1", last, "h1", true)
				check.Must(t, err)
				if s.transfer(kind); !s.committed || !s.State().CopyDiverged("g1", offUUID, "h3", replica) {
					t.Errorf("got %+v once the image was accepted, want a new copy beside the old one", s.Guest("g1"))
				}
			})
		}
	}
}

// A block device keeps its size and its time when it is discarded, or written to by another host.
func TestImageErasedWithoutATraceDoesNotReplaceItsReplica(t *testing.T) {
	s := newOffSite(t)
	s.fill()
	s.transfer(core.CopyOff)
	check.Must(t, os.WriteFile(s.image, make([]byte, 1<<20), 0o600))
	check.Must(t, os.Chtimes(s.image, time.Time{}, filledAt))
	s.committed = false
	if p := s.transfer(core.CopyOff); s.committed || !strings.Contains(p.Transfer.Problem, "no longer seems to have the data") {
		t.Errorf("got a commit: %t, and the problem %q, want a refusal", s.committed, p.Transfer.Problem)
	}
}

func TestExactCopyAfterATransferLeavesNoDivergedReplica(t *testing.T) {
	for name, transfers := range map[string]int{"no transfer": 0, "one transfer": 1, "three transfers": 3} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			s.fill()
			for range transfers {
				s.transfer(core.CopyOff)
			}
			before, moved := s.Guest("g1").DisksSince, s.image+".new"
			check.Must(t, exec.Command("cp", "-a", s.image, moved).Run())
			check.Must(t, s.node.Libvirt.Define(t.Context(), strings.Replace(s.xml, s.image, moved, 1)))
			s.disk.Image.Path = moved
			if p := s.transfer(core.CopyOff); !p.Spare.Complete || p.DisksSince != before {
				t.Errorf("got %+v and the timeline %d, want a complete replica on the timeline %d", p.Spare, p.DisksSince, before)
			}
		})
	}
}

func writeRandom(t *testing.T, path string, mib int) {
	data := make([]byte, mib<<20)
	seed := sha256.Sum256([]byte(filepath.Base(path)))
	_, _ = rand.NewChaCha8(seed).Read(data) // It never fails.
	check.Must(t, os.WriteFile(path, data, 0o600))
	check.Must(t, os.Chtimes(path, time.Time{}, filledAt))
}

// recordDisks records the defined images as the guest's newest.
func (s *offSite) recordDisks() {
	last := image.LastRun{Host: "h1", UUID: offUUID, Generation: s.Guest("g1").Generation}
	_, err := image.CheckNewest(s.t.Context(), s.node.Libvirt, "g1", last, "h1", false)
	check.Must(s.t, errors.Join(err, image.AcknowledgeReplaced(s.t.Context(), s.node.Libvirt, "g1")))
}

// shell runs a script in the directory of the image.
func (s *offSite) shell(script string) {
	s.t.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = filepath.Dir(s.image)
	if out, err := c.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// wantReplicaKept makes a transfer, and checks whether the replica of a generation survives it.
func (s *offSite) wantReplicaKept(generation uint64, want bool) {
	s.t.Helper()
	s.committed = false
	p := s.transfer(core.CopyOff)
	if kept := !s.committed || s.State().CopyDiverged("g1", offUUID, "h3", generation); kept != want {
		s.t.Errorf("got the old replica kept: %t, want %t (commit: %t, problem: %q)", kept, want, s.committed, p.Transfer.Problem)
	}
}

func (s *offSite) defineSecondDisk(path string) {
	disk := `<disk type="file"><driver name="qemu" type="raw"/><source file="` + path + `"/><target dev="vdb"/></disk></devices>`
	check.Must(s.t, s.node.Libvirt.Define(s.t.Context(), strings.Replace(s.xml, "</devices>", disk, 1)))
}

func TestImageDestroyedInPlaceKeepsItsReplica(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		kept   bool
	}{
		"a small edit":                            {"echo x | dd of=vda.raw conv=notrunc bs=1M seek=3", false},
		"another image is moved there":            {"mv other vda.raw", true},
		"another image is copied over it":         {"cp other vda.raw", true},
		"an older backup is copied with its time": {"touch -d @1000000 other; cp -p other vda.raw", true},
		"shred":             {"shred -n 1 vda.raw", true},
		"truncated to half": {"truncate -s 8M vda.raw", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			writeRandom(t, s.image, 16)
			writeRandom(t, filepath.Dir(s.image)+"/other", 16)
			s.recordDisks()
			replica := s.transfer(core.CopyOff).Generation
			s.shell(c.script)
			s.checkDisks()
			s.wantReplicaKept(replica, c.kept)
		})
	}
}

func TestDetachedDiskDoesNotPreventATransfer(t *testing.T) {
	for name, script := range map[string]string{
		"it stays":                 "true",
		"it is deleted":            "rm data/vdb.raw",
		"its directory is deleted": "rm -r data",
		"another guest formats it": "truncate -s 0 data/vdb.raw; truncate -s 1M data/vdb.raw",
		"its name is used again":   "head -c 1M /dev/urandom >new; mv new data/vdb.raw",
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			s.shell("mkdir data")
			second := filepath.Dir(s.image) + "/data/vdb.raw"
			writeRandom(t, second, 1)
			s.defineSecondDisk(second)
			s.fill()
			check.Must(t, s.node.Libvirt.Define(t.Context(), s.xml))
			s.checkDisks()
			s.shell(script)
			s.checkDisks()
			if p := s.transfer(core.MoveOff); p.Primary != "h3" {
				t.Errorf("got %q, want a move", p.Transfer.Problem)
			}
		})
	}
}

func TestImageEmptiedWhileItsReaderStartsKeepsItsReplica(t *testing.T) {
	for name, step := range map[string]string{"after the reader has started": "hello", "before that": "open"} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			s.fill()
			replica := s.transfer(core.CopyOff).Generation
			s.at[step] = func() error { return os.WriteFile(s.image, make([]byte, 1<<20), 0o600) }
			s.wantReplicaKept(replica, true)
		})
	}
}

// loopDevice returns a block device with 1 MiB of data.
func loopDevice(t *testing.T) string {
	check.NeedRoot(t)
	file := t.TempDir() + "/lun"
	writeRandom(t, file, 1)
	out, err := exec.Command("losetup", "--find", "--show", file).Output()
	check.Must(t, err)
	device := strings.TrimSpace(string(out))
	t.Cleanup(func() {
		check.Must(t, errors.Join(exec.Command("blockdev", "--setrw", device).Run(), exec.Command("losetup", "-d", device).Run()))
	})
	return device
}

// useOverlay defines the guest with a new overlay on top of base.
func (s *offSite) useOverlay(path, base string) {
	check.Must(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	f, err := os.Create(path)
	check.Must(s.t, err)
	w, err := qcow2.NewWriter(f, 1<<20, base)
	check.Must(s.t, err)
	check.Must(s.t, errors.Join(w.Write(0, bytes.Repeat([]byte("data"), 1<<12)), w.Close(), f.Close()))
	check.Must(s.t, s.node.Libvirt.Define(s.t.Context(), strings.NewReplacer(s.image, path, `"raw"`, `"qcow2"`).Replace(s.xml)))
	s.disk.Image = image.Image{Path: path, Format: "qcow2"}
}

// A start and hamgr grow refuse this guest, because they call image.CheckBasesOf.
func TestOverlayOnAChangedVolumeIsNotCopied(t *testing.T) {
	for name, changed := range map[string]bool{"unchanged": false, "replaced": true} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			ctx, h := t.Context(), s.node.Libvirt
			device := loopDevice(t)
			check.Must(t, h.Define(ctx, strings.Replace(s.xml, s.image, device, 1)))
			info, err := h.Inspect(ctx, "g1")
			check.Must(t, err)
			own := image.Disk{Target: "vda", Size: 1 << 20, Image: image.Image{Path: device, Format: "raw"}}
			check.Must(t, image.RecordOwn(ctx, h, info, []image.Disk{own}, 1))
			dir := s.node.Disks().CopyDir(diskstore.Guest{Name: "g1", UUID: offUUID}, 1)
			overlay := filepath.Join(dir, storage.OwnOverlayName("vda"))
			elsewhere, err := guestxml.Parse(strings.Replace(s.xml, s.image, dir+"/vda.raw", 1))
			check.Must(t, err)
			check.Must(t, image.SetAside(ctx, h, offUUID, image.Departure{Now: elsewhere, Holds: func() bool { return true }}))
			s.useOverlay(overlay, device)
			s.recordDisks()

			if changed { // A loop device has no identifier, so the record gets that of another LUN.
				record, err := image.LoadOwn(h, offUUID)
				check.Must(t, err)
				record.Images[0].ID.Label = "naa.6001405"
				check.Must(t, durable.Record[image.OwnRecord](filepath.Join(h.Images.Own, "own", offUUID)).Store(record))
			}
			refusal := image.CheckBasesOf(ctx, h, "g1")
			if (refusal != nil) != changed {
				t.Fatalf("got %v from the check of a start", refusal)
			}
			if p := s.transfer(core.CopyOff); s.committed == changed {
				t.Errorf("got a commit: %t and the problem %q, although a start says: %v", s.committed, p.Transfer.Problem, refusal)
			}
		})
	}
}

func TestImageOnAnErasedTemplateKeepsItsReplica(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		kept   bool
	}{
		"unchanged":                            {"true", false},
		"the top is erased":                    {"truncate -s 0 top.qcow2", true},
		"the template is copied with its time": {"cp -p vda.raw new; mv new vda.raw", false},
		"the template is copied without it":    {"cp vda.raw new; mv new vda.raw", false},
		"the template has grown":               {"echo more >>vda.raw", true},
		"the template is replaced":             {"truncate -s 1M new; mv new vda.raw", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			writeRandom(t, s.image, 1)
			s.useOverlay(filepath.Dir(s.image)+"/top.qcow2", s.image)
			s.recordDisks()
			replica := s.transfer(core.CopyOff).Generation
			s.shell(c.script)
			s.checkDisks()
			s.wantReplicaKept(replica, c.kept)
		})
	}
}

func TestAbsentStorageIsNotToBeAccepted(t *testing.T) {
	s := newOffSite(t)
	s.fill()
	dir := filepath.Dir(s.image)
	check.Must(t, os.Rename(dir, dir+".away"))
	if problem := s.transfer(core.MoveOff).Transfer.Problem; !strings.HasSuffix(problem, "make its storage available") {
		t.Errorf("got %q, want advice that keeps the replica usable", problem)
	}
}

// An empty qcow2 image consists of a few blocks, most of which change when it grows.
func TestSmallImageMayChangeCompletely(t *testing.T) {
	s := newOffSite(t)
	check.Must(t, os.WriteFile(s.image, bytes.Repeat([]byte("data"), 3<<10), 0o600))
	s.recordDisks()
	replica := s.transfer(core.CopyOff).Generation
	check.Must(t, os.WriteFile(s.image, bytes.Repeat([]byte("else"), 3<<10), 0o600))
	s.wantReplicaKept(replica, false)
}

func TestErasedImageUnderASecondPathKeepsItsReplica(t *testing.T) {
	for name, path := range map[string]string{"the same path": "/vda.raw", "a second path": "/link/vda.raw"} {
		t.Run(name, func(t *testing.T) {
			s := newOffSite(t)
			s.fill()
			replica := s.transfer(core.CopyOff).Generation
			s.shell("ln -s . link")
			defined := filepath.Dir(s.image) + path
			check.Must(t, s.node.Libvirt.Define(t.Context(), strings.Replace(s.xml, s.image, defined, 1)))
			s.disk.Image.Path = defined
			s.checkDisks()

			s.shell("truncate -s 0 vda.raw; truncate -s 1M vda.raw")
			if s.checkDisks().Disks[0].Error == "" {
				t.Fatal("got no error from the periodic check")
			}
			s.wantReplicaKept(replica, true)
		})
	}
}
