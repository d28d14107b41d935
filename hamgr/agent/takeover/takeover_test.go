package takeover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
	"github.com/hamgr/hamgr/test/volume"
)

const (
	uuid = "699f9ef2-133d-48f6-abb1-be1f57c88a01"

	// The guest's memory in MiB tells its definitions apart.
	formerMemory, currentMemory, editedMemory = 64, 128, 256
)

func TestGuestStartsAfterAPowerCutAtEachStep(t *testing.T) {
	disk := volume.ForTest(t, 128<<20)
	stays := map[string]func(*site){
		"first stay":      func(*site) {},
		"original images": (*site).ranHere,
		"older copy":      func(s *site) { s.useOlderCopy(); s.ranHere() },
	}
	for kind, planned := range map[string]bool{"failover": false, "move": true} {
		for stay, arrange := range stays {
			steps := takeoverSteps(planned)
			for last := range steps {
				t.Run(kind+"/"+stay+"/"+steps[last].name, func(t *testing.T) {
					diskDir, err := os.MkdirTemp(disk.Dir(), "")
					check.Must(t, err)
					s := newSite(t, diskDir)
					arrange(s)
					check.Must(t, disk.Sync())
					s.receiveReplica(nil)
					for _, step := range steps[:last+1] {
						check.Must(t, step.take(s))
					}

					s.cutPower(disk)
					provisional := s.guest().Provisional
					if s.settleOwner(); provisional {
						if got := s.guest().Primary; got != "h1" {
							t.Errorf("got the guest on %s, want it back on h1", got)
						}
						return
					}
					check.Must(t, s.start())
					s.wantDefinition(currentMemory, s.replica.Path(0))
				})
			}
		}
	}
}

func TestDisksAreRepairedWithoutADescription(t *testing.T) {
	s := interruptedSite(t, nil, nil)
	check.Must(t, s.replica.RemoveHello()) // libvirt has lost the new definition in the power cut.

	// Images that may have been exchanged are not in LastSeen, so only the unedited definition shows that they are outdated.
	last := image.LastRun{Host: "h2", UUID: uuid, Generation: 3}
	_, err := image.CheckNewest(t.Context(), s.node.Libvirt, "g1", last, "h2", true)
	check.Must(t, err)

	check.Must(t, s.start())
	s.wantDefinition(formerMemory, s.replica.Path(0))
}

func TestEditedSettingsAreKept(t *testing.T) {
	for name, olderCopy := range map[string]bool{"original images": false, "older copy without a record": true} {
		t.Run(name, func(t *testing.T) {
			s := interruptedSite(t, func(s *site) {
				if olderCopy {
					s.useOlderCopy()
				}
			}, nil)
			if olderCopy {
				image.PruneRecords(s.node.Libvirt, nil)
			}
			s.define(editedMemory, s.formerImage)
			check.Must(t, s.start())
			s.wantDefinition(editedMemory, s.replica.Path(0))
		})
	}
}

func TestEditedDisksAreKept(t *testing.T) {
	s := interruptedSite(t, nil, nil)
	s.define(formerMemory, "/images/chosen.raw")
	s.complete()
	s.wantDefinition(formerMemory, "/images/chosen.raw")

	s.define(formerMemory, s.formerImage) // The owner takes the edit back.
	s.complete()
	s.wantDefinition(currentMemory, s.replica.Path(0))
}

func TestChangesAfterARepairAreKept(t *testing.T) {
	s := interruptedSite(t, nil, nil)
	s.complete()
	s.define(formerMemory, s.formerImage)
	s.complete()
	s.wantDefinition(formerMemory, s.formerImage)

	s.undefine()
	s.complete()
	s.wantUndefined()
}

func TestUnreadableRecordBlocksOnlyARepair(t *testing.T) {
	s := interruptedSite(t, nil, nil)
	check.Must(t, os.MkdirAll(s.node.NoteOf("repairs", uuid), 0o700))
	if err := Complete(t.Context(), s.node, s.guest()); err == nil {
		t.Error("got no error, want one, because the definition may be the user's")
	}
	s.wantDefinition(formerMemory, s.formerImage)

	s.define(currentMemory, s.replica.Path(0))
	check.Must(t, s.start())
}

func TestChangesAfterACompleteTakeoverAreKept(t *testing.T) {
	for _, generation := range []uint64{5, 6} {
		t.Run(fmt.Sprint("seen in generation ", generation), func(t *testing.T) {
			s := interruptedSite(t, nil, nil)
			s.define(currentMemory, s.replica.Path(0))
			s.recordDisks(generation)
			s.define(formerMemory, s.formerImage)
			s.complete()
			s.wantDefinition(formerMemory, s.formerImage)

			s.undefine()
			s.complete()
			s.wantUndefined()
		})
	}
}

func TestNothingIsRepairedWhileTheGuestMayBeElsewhere(t *testing.T) {
	for name, change := range map[string]func(*site, *core.Protection){
		"another primary":   func(_ *site, p *core.Protection) { p.Primary = "h1" },
		"an outdated order": func(_ *site, p *core.Protection) { p.Generation-- },
		"another guest has its name": func(s *site, _ *core.Protection) {
			s.undefine()
			other := strings.Replace(s.xml(formerMemory, s.formerImage), uuid, "699f9ef2-133d-48f6-abb1-be1f57c88a02", 1)
			check.Must(s.t, s.node.Libvirt.Define(s.t.Context(), other))
		},
		"its disks are shared": func(_ *site, p *core.Protection) { p.Disks = false },
		"it runs":              func(s *site, _ *core.Protection) { check.Must(s.t, s.onDomain((*libvirt.Domain).Create)) },
	} {
		t.Run(name, func(t *testing.T) {
			s := interruptedSite(t, nil, nil)
			p := s.guest()
			change(s, &p)
			check.Must(t, Complete(t.Context(), s.node, p))
			_ = s.onDomain((*libvirt.Domain).Destroy) // It runs in only one case.
			s.wantDefinition(formerMemory, s.formerImage)
		})
	}
}

func (s *site) saveMemory() {
	check.Must(s.t, s.onDomain(func(d *libvirt.Domain) error { return errors.Join(d.Create(), d.ManagedSave(0)) }))
}

func (s *site) hasSavedMemory() (saved bool) {
	check.Must(s.t, s.onDomain(func(d *libvirt.Domain) (err error) {
		saved, err = d.HasManagedSaveImage(0)
		return err
	}))
	return saved
}

func TestSavedMemoryOfTheEarlierStayIsDiscarded(t *testing.T) {
	s := interruptedSite(t, nil, nil)
	s.saveMemory()
	s.complete()
	if s.hasSavedMemory() {
		t.Error("got saved memory that belongs to the former disks, want none")
	}
}

func TestFirmwareStateAndPendingChangesFollow(t *testing.T) {
	for name, beside := range map[string]bool{"in the description": false, "beside the disks": true} {
		t.Run(name, func(t *testing.T) {
			nvram := filepath.Join(t.TempDir(), "VARS.fd")
			s := interruptedSite(t, func(s *site) {
				s.extraXML = uefiSettings(nvram)
			}, func(h *wire.Hello) {
				current, edited := fmt.Sprint(">", currentMemory, "<"), fmt.Sprint(">", editedMemory, "<")
				h.NextXML = strings.Replace(h.DomainXML, current, edited, 1)
				if beside {
					h.Disks = append(h.Disks, wire.Disk{Target: image.NVRAMTarget, Size: 4096})
				} else {
					h.Firmware = &wire.Firmware{Variables: make([]byte, 4096)}
				}
			})
			s.complete()
			s.wantDefinition(editedMemory, s.replica.Path(0))
			if got, err := os.ReadFile(nvram); len(got) != 4096 {
				t.Errorf("got %d bytes of UEFI variables (%v), want 4096", len(got), err)
			}
		})
	}
}

func TestGenerationIDIsRenewedInCheckpointMode(t *testing.T) {
	const id = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
	for mode, want := range map[core.Mode]bool{core.Checkpoint: true, core.Buffer: false} {
		t.Run(string(mode), func(t *testing.T) {
			s := interruptedSite(t, func(s *site) { s.extraXML = "<genid>" + id + "</genid>" + s.settings() }, nil)
			p := s.guest()
			p.Mode = mode
			check.Must(t, Complete(t.Context(), s.node, p))
			text, err := s.node.Libvirt.PersistentDefinition(t.Context(), "g1")
			if renewed := !strings.Contains(text, id); renewed != want || err != nil {
				t.Errorf("got renewed = %v (%v), want %v", renewed, err, want)
			}
		})
	}
}

func TestPathFromAnotherHostIsNeverDefined(t *testing.T) {
	s := interruptedSite(t, nil, func(h *wire.Hello) { h.Disks[0].Target = "vdb" })
	if err := Complete(t.Context(), s.node, s.guest()); err == nil || !strings.Contains(err.Error(), "disk vda is missing") {
		t.Errorf("got %v, want an error that names the missing disk", err)
	}
	if got, found, _ := progressOf(s.node, s.guest()).Load(); found {
		t.Errorf("got the progress %+v, want none", got)
	}
	s.wantDefinition(formerMemory, s.formerImage)
}

func TestImagesThatTheGuestHasMovedToAreKept(t *testing.T) {
	for name, lost := range map[string]bool{"with the record of its disks": false, "without it": true} {
		t.Run(name, func(t *testing.T) {
			s := interruptedSite(t, nil, nil)
			check.Must(t, s.replica.RemoveHello())
			moved := filepath.Join(t.TempDir(), "moved.raw") // by virsh blockcopy, long after the takeover
			check.Must(t, os.WriteFile(moved, nil, 0o600))
			s.define(currentMemory, moved)
			check.Must(t, definition.Record(t.Context(), s.node.Libvirt, "g1"))
			s.recordDisks(6)

			if lost {
				image.PruneRecords(s.node.Libvirt, nil)
			}
			s.complete()
			s.wantDefinition(currentMemory, moved)
		})
	}
}

// The job starts a lost guest in a new generation, while the reconciler may still be examining the previous one.
func TestStartDoesNotRelyOnAnOutdatedRepair(t *testing.T) {
	for name, overlaps := range map[string]bool{"one after the other": false, "at the same time": true} {
		t.Run(name, func(t *testing.T) {
			s := interruptedSite(t, nil, nil)
			outdated := s.guest()
			outdated.Generation--

			synctest.Test(t, func(t *testing.T) {
				var calls sync.WaitGroup
				slow, resume := context.WithCancel(t.Context())
				defer resume()
				complete := func(p core.Protection) {
					calls.Go(func() {
						if err := Complete(t.Context(), s.node, p); err != nil {
							t.Errorf("got %v, want no error", err)
						}
					})
					synctest.Wait()
				}
				if overlaps {
					s.onState = func() { _ = wait.Sleep(slow, time.Hour) }
				}

				complete(outdated)
				complete(s.guest())
				resume()
				calls.Wait()
			})
			s.onState = nil
			s.wantDefinition(currentMemory, s.replica.Path(0))
		})
	}
}

func uefiSettings(nvram string) string {
	return `<os><type arch="x86_64">hvm</type><loader readonly="yes" type="pflash">/CODE.fd</loader>` +
		`<nvram>` + nvram + `</nvram></os>`
}

// firmwareSite returns an interrupted site that has no definition of its guest, which has UEFI variables.
func firmwareSite(t *testing.T, nvram string) *site {
	s := newSite(t, t.TempDir())
	s.extraXML = uefiSettings(nvram)
	s.receiveReplica(func(h *wire.Hello) { h.Firmware = &wire.Firmware{Variables: []byte("replicated")} })
	s.failOverUntilDefine()
	return s
}

func wantVariables(t *testing.T, nvram, want string) {
	t.Helper()
	if got, err := os.ReadFile(nvram); string(got) != want {
		t.Errorf("got the UEFI variables %q (%v), want %q", got, err, want)
	}
}

func TestRepairOfAMissingDefinitionIsResumed(t *testing.T) {
	for name, fails := range map[string]bool{"at once": false, "after a failure": true} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "nvram")
			nvram := filepath.Join(dir, "VARS.fd")
			s := firmwareSite(t, nvram)
			if fails {
				check.Must(t, os.WriteFile(dir, nil, 0o600))
				for range 2 { // The second attempt finds the definition of the first.
					if err := Complete(t.Context(), s.node, s.guest()); err == nil {
						t.Fatal("got no error, want one, because the UEFI variables cannot be written")
					}
				}
				check.Must(t, os.Remove(dir))
			}

			s.complete()
			s.wantDefinition(currentMemory, s.replica.Path(0))
			wantVariables(t, nvram, "replicated")

			check.Must(t, os.MkdirAll(dir, 0o700))
			check.Must(t, os.WriteFile(nvram, []byte("newer"), 0o600))
			s.complete()
			wantVariables(t, nvram, "newer")
		})
	}
}

// A power cut after the new definition leaves the description in the copy for good.
func TestCompleteTakeoverIsNotRepeatedFromItsDescription(t *testing.T) {
	for name, undefines := range map[string]bool{"still defined": false, "undefined by its owner": true} {
		t.Run(name, func(t *testing.T) {
			nvram := filepath.Join(t.TempDir(), "VARS.fd")
			s := firmwareSite(t, nvram)
			s.define(currentMemory, s.replica.Path(0))
			check.Must(t, s.start())
			check.Must(t, os.WriteFile(nvram, []byte("newer"), 0o600))
			s.recordDisks(6)
			check.Must(t, s.onDomain((*libvirt.Domain).Destroy))

			if undefines {
				s.undefine()
			}
			s.complete()
			wantVariables(t, nvram, "newer")
			if _, err := s.node.Libvirt.Inspect(t.Context(), "g1"); errors.Is(err, virt.ErrNoDomain) != undefines {
				t.Errorf("got %v from libvirt, want the guest undefined = %v", err, undefines)
			}
		})
	}
}

func TestRepairIsRepeatedIfItsDefinitionWasNotFlushed(t *testing.T) {
	for name, c := range map[string]struct {
		call         string // on libvirt's directory
		errno        unix.Errno
		wantRepeated bool
	}{
		"flushed":                    {},
		"I/O error":                  {call: "flush", errno: unix.EIO, wantRepeated: true},
		"libvirt uses another place": {call: "open", errno: unix.ENOENT},
	} {
		t.Run(name, func(t *testing.T) {
			s := interruptedSite(t, nil, nil)
			decide := func(call inject.Call) unix.Errno {
				if call.Name == c.call {
					return c.errno
				}
				return 0
			}
			var err error
			check.Must(t, inject.Files(virt.DefinitionDir, decide, func() { err = Complete(t.Context(), s.node, s.guest()) }))
			check.Must(t, err)
			s.wantDefinition(currentMemory, s.replica.Path(0))

			s.define(formerMemory, s.formerImage) // by a power cut, or by the owner if the repair was durable
			s.complete()
			if c.wantRepeated {
				s.wantDefinition(currentMemory, s.replica.Path(0))
			} else {
				s.wantDefinition(formerMemory, s.formerImage)
			}
		})
	}
}

func TestGuestThatNeverFailedOverNeedsNoLibvirt(t *testing.T) {
	for name, overlay := range map[string]bool{"on its own images": false, "on an overlay": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, t.TempDir())
			if overlay {
				createFile(t, s.copyDir(4), "vda.qcow2")
			}
			p := s.guest()
			p.Primary = "h2"
			withoutLibvirt := node.New(s.node.Config, s)
			check.Must(t, Complete(t.Context(), withoutLibvirt, p))
		})
	}
}

func TestWaitForAnotherRepairEndsWithItsContext(t *testing.T) {
	s := newSite(t, t.TempDir())
	p := s.guest()
	p.Primary = "h2"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var err error
	s.onState = func() { // The first call is under way.
		s.onState = nil
		cancel()
		err = Complete(ctx, s.node, p)
	}
	check.Must(t, Complete(t.Context(), s.node, p))
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

func TestUnfinishedRepairIsRecordedAlthoughTheFlushFails(t *testing.T) {
	s, want := newSite(t, t.TempDir()), progress{Dir: "/copy"}
	fail := func(inject.Call) unix.Errno { return unix.EIO }
	check.Must(t, inject.Files(virt.DefinitionDir, fail, func() { recordProgress(s.node, s.guest(), want) }))
	if got, _, err := progressOf(s.node, s.guest()).Load(); got != want {
		t.Errorf("got %+v (%v), want %+v", got, err, want)
	}
}

func TestFailureToRecordTheProgressIsLogged(t *testing.T) {
	s := newSite(t, t.TempDir())
	log := s.captureLog()
	createFile(t, s.node.DataDir, "repairs")
	recordProgress(s.node, s.guest(), progress{Dir: "/copy"})
	if want := unix.ENOTDIR.Error(); !strings.Contains(log.String(), want) {
		t.Errorf("got the log %q, want %q in it", log, want)
	}
}

// losingContext closes a connection to libvirt before one of the calls that use it. It notices a call by its time
// limit, because context.WithTimeout asks the parent for its deadline.
type losingContext struct {
	context.Context
	libvirt *virt.Host
	left    atomic.Int64 // time limits until the loss
}

func (c *losingContext) Deadline() (time.Time, bool) {
	if c.left.Add(-1) == 0 {
		c.libvirt.Close()
	}
	return c.Context.Deadline()
}

func TestRepairStopsAtEachFailedCallToLibvirtAndIsResumed(t *testing.T) {
	failures := 0
	for at, lost := int64(1), true; lost; at++ {
		lost = false
		t.Run(fmt.Sprint("loss ", at), func(t *testing.T) {
			s := interruptedSite(t, nil, nil)
			n := s.nodeWithOwnConnection()
			ctx := &losingContext{Context: t.Context(), libvirt: n.Libvirt}
			ctx.left.Store(at)

			if err := Complete(ctx, n, s.guest()); err != nil {
				if !errors.Is(err, virt.ErrClosed) {
					t.Fatalf("got %v, want %v", err, virt.ErrClosed)
				}
				failures++
				if more := -ctx.left.Load(); more > 1 { // A call has at most two time limits.
					t.Errorf("got %d time limits after the loss, want no call after the failed one", more)
				}
				s.wantDefinition(formerMemory, s.formerImage)
				s.complete()
			}
			s.wantDefinition(currentMemory, s.replica.Path(0))
			lost = ctx.left.Load() <= 0
		})
	}
	if failures == 0 {
		t.Error("got no failed repair, want one for each call")
	}
}
