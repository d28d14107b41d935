package replication

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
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
	last := image.LastRun{Host: "h1", UUID: offUUID, Generation: s.Guest("g1").Generation}
	_, err := image.CheckNewest(s.t.Context(), s.node.Libvirt, "g1", last, "h1", false)
	check.Must(s.t, err)
	check.Must(s.t, image.AcknowledgeReplaced(s.t.Context(), s.node.Libvirt, "g1"))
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
		"control: an edit in place": func(s *offSite) func() error {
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
				if (found == "") != strings.HasPrefix(name, "control") {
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
	for name, transfers := range map[string]int{"control: no transfer": 0, "one transfer": 1, "three transfers": 3} {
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
