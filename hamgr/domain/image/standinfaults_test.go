package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/nameuuid"
)

// replaceForTest sets a variable until the test ends.
func replaceForTest[T any](t *testing.T, variable *T, value T) {
	before := *variable
	*variable = value
	t.Cleanup(func() { *variable = before })
}

// guestAndStandIn defines a guest, and returns it with a stand-in for its disk vda that has not been created.
func guestAndStandIn(t *testing.T, disks string) (*libvirt.Domain, *standIn) {
	allowStandIns(t)
	h := moveHost(t)
	d := startGuest(t, h, disks)
	must(t, d.Destroy())
	i, err := h.Inspect(t.Context(), "mover")
	must(t, err)
	return d, &standIn{host: h, guest: i, name: virt.StandInName(i.UUID), uuid: uuid.New().String(), target: "vda"}
}

func noWork(t *testing.T) func(context.Context, *standIn) error {
	return func(context.Context, *standIn) error {
		t.Error("the work has begun")
		return nil
	}
}

func TestNoWorkWithoutAStandIn(t *testing.T) {
	_, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
	run := func(guest, target string) error { return withStandIn(t.Context(), s.host, guest, target, noWork(t)) }
	wantError(t, run("mover", "vdc"), "no writable disk vdc")
	standInFlags = libvirt.DOMAIN_START_PAUSED
	wantError(t, run("mover", "vda"), "unsupported flags")

	note := mergeNote{UUID: s.guest.UUID, Target: "vda"}
	makeUnreadable(t, note.file(s.host, stageStarted))
	wantError(t, run("mover", "vda"), "is a directory")
	wantError(t, run("unknown", "vda"), virt.ErrNoDomain.Error())
}

func TestGuestChangesWhileItsStandInWaitsForAMerge(t *testing.T) {
	for want, change := range map[string]func(s *standIn, undefine func() error, cancel func()) error{
		"wait for the merge":     func(_ *standIn, _ func() error, cancel func()) error { cancel(); return nil },
		virt.ErrNoDomain.Error(): func(_ *standIn, undefine func() error, _ func()) error { return undefine() },
		ErrStarted.Error(): func(s *standIn, undefine func() error, _ func()) error {
			return errors.Join(undefine(), s.host.Define(t.Context(), strings.Replace(s.guest.XML, s.guest.UUID, s.uuid, 1)))
		},
	} {
		t.Run(want, func(t *testing.T) {
			_, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
			undefine := func() error { return s.host.WithDomain(t.Context(), "mover", "remove", (*libvirt.Domain).Undefine) }
			ctx, cancel := context.WithCancel(t.Context())
			unlock, err := lockMerges(ctx, s.guest.UUID)
			must(t, err)

			var merging sync.WaitGroup
			var changed error
			merging.Go(func() {
				defer unlock()
				for ctx.Err() == nil && mergeLock(s.guest.UUID).TryAcquire(0) { // It fails once somebody waits.
					runtime.Gosched()
				}
				changed = change(s, undefine, cancel)
			})
			wantError(t, withStandIn(ctx, s.host, "mover", "vda", noWork(t)), want)
			cancel()
			merging.Wait()
			_ = undefine() // It may be gone.
			must(t, errors.Join(changed, s.host.Define(t.Context(), s.guest.XML)))
		})
	}
}

func TestCompletedWorkCountsDespiteAnInterruption(t *testing.T) {
	_, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	must(t, withStandIn(ctx, s.host, "mover", "vda", func(context.Context, *standIn) error { cancel(); return nil }))
	if countStandIns(t, s.host) > 0 {
		t.Error("a stand-in has outlived its work")
	}
}

func TestStandInThatCannotBeDestroyedIsReported(t *testing.T) {
	_, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
	lost, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	lost.Images = s.host.Images
	err = withStandIn(t.Context(), lost, "mover", "vda", func(context.Context, *standIn) error { must(t, lost.Close()); return nil })
	wantError(t, err, virt.ErrClosed.Error())
	wantError(t, RemoveStandIns(t.Context(), lost), virt.ErrClosed.Error())

	must(t, RemoveStandIns(t.Context(), s.host))
	if countStandIns(t, s.host) > 0 || !mergeLock(s.guest.UUID).TryAcquire(1) {
		t.Fatal("the stand-in or its lock is left behind")
	}
	mergeLock(s.guest.UUID).Release(1)
}

func TestOnlyStandInsAreRemoved(t *testing.T) {
	_, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
	h, ctx := s.host, t.Context()
	domain := func(name string) string {
		return "<domain type='test'><name>" + name + "</name><memory>1024</memory><os><type>hvm</type></os></domain>"
	}
	must(t, h.Define(ctx, domain(s.name)))
	must(t, h.WithDomain(ctx, s.name, "start", (*libvirt.Domain).Create))
	must(t, h.WithConnection(ctx, "start", func(c *libvirt.Connect) error {
		d, err := c.DomainCreateXML(domain("transient"), 0)
		if err != nil {
			return err
		}
		return d.Free()
	}))

	must(t, RemoveStandIns(ctx, h))
	for _, name := range []string{s.name, "transient"} {
		if i, err := h.Inspect(ctx, name); err != nil || !i.Running() {
			t.Errorf("got %s %s (%v), want it running", name, i.State, err)
		}
		must(t, h.Destroy(ctx, name))
	}
	must(t, h.WithDomain(ctx, s.name, "remove", (*libvirt.Domain).Undefine))
}

func TestOnlyACompletedStartEndsAStandIn(t *testing.T) {
	d, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
	replaceForTest(t, &standInPoll, time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	must(t, s.awaitStart(ctx))
	wantError(t, s.checkOff(ctx), context.DeadlineExceeded.Error())

	must(t, d.Create())
	wantError(t, s.awaitStart(t.Context()), ErrStarted.Error())
	i, err := s.host.Inspect(t.Context(), "mover")
	must(t, err)
	if i.Reason = virt.ReasonStartingUp; hasStarted(i) {
		t.Error("a start that is under way counts as completed")
	}
	s.host = withoutLibvirt(t, s.host)
	wantError(t, s.checkOff(t.Context()), virt.ErrClosed.Error())
}

func TestDriveOfAStandInHasAFreeName(t *testing.T) {
	for target, want := range map[string]string{"sda": "sdb", "sdb": "sda"} {
		s := standIn{target: target}
		s.guest.Domain = domainFromXML(t, "<os/><devices>"+fileDisk(target, "/a")+"</devices>")
		d, err := s.definition()
		must(t, err)
		if disks := d.Devices.Disks; disks[1].Target.Dev != want || disks[0].Driver != nil {
			t.Errorf("got the drive %s and the driver %v, want %s and none", disks[1].Target.Dev, disks[0].Driver, want)
		}
	}
}

// faultySize is a fakeSize whose queries or flushes fail.
type faultySize struct {
	fakeSize
	query, flush error
}

func (f *faultySize) GetBlockInfo(string, uint32) (*libvirt.DomainBlockInfo, error) {
	return &libvirt.DomainBlockInfo{}, f.query
}

func (f *faultySize) QemuMonitorCommand(string, libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	return "", f.flush
}

func TestGrowthOfAStoppedGuestFails(t *testing.T) {
	unknown := &faultySize{query: errCopy}
	if err := growPaused(unknown, "vda", 512); !errors.Is(err, errCopy) || unknown.bytes != 0 {
		t.Errorf("got %v and %d bytes, want a disk of unknown size left alone", err, unknown.bytes)
	}
	wantError(t, growPaused(&faultySize{flush: errCopy}, "vda", 512), errCopy.Error())

	_, s := guestAndStandIn(t, fileDisk("vda", "/a.raw"))
	wantError(t, GrowOff(t.Context(), s.host, "mover", "vda", 1<<50), "grow vda through "+s.name) // The test driver cannot resize.
}

func TestMergeInAStandInReportsProgressAndFlushes(t *testing.T) {
	var got uint64
	job := standInMergeJob("vda", func(done, _ uint64) { got = done })
	if job.progress(1, 2); got != 1 || job.afterPivot == nil || job.disk != "vda" {
		t.Errorf("got the progress %d and %+v, want a job for vda that is flushed at its pivot", got, job)
	}
}

func TestFailedMergeLeavesAStoppedGuestOnItsOverlay(t *testing.T) {
	allowStandIns(t)
	replaceForTest(t, &appArmorProfiles, t.TempDir())
	g := newReturnedGuest(t)
	must(t, g.Destroy())
	merge := func() error { return MergeOff(t.Context(), g.host, "mover", "vda", nil) }
	wantError(t, merge(), "not supported") // The test driver has no QEMU.

	replaceForTest(t, &queryBase, func(context.Context, guestHost, string, string) (baseState, error) { return baseState{}, nil })
	standIn := nameuuid.New(nameuuid.OID, virt.StandInName(g.note.UUID))
	makeUnreadable(t, appArmorProfiles+"/libvirt-"+standIn+".files")
	wantError(t, merge(), "is a directory")
	if got := stateOfDisk(g.inspect().Domain, "vda").source; got != g.note.Overlay || lookFor(got) != nil {
		t.Errorf("got the disk %s (%v), want the overlay", got, lookFor(got))
	}

	must(t, os.Remove(g.note.Overlay))
	wantError(t, merge(), "no such file")
}

func TestStandInMergesOnlyItsOwnDisk(t *testing.T) {
	g := newReturnedGuest(t)
	must(t, g.Destroy())
	s := standIn{host: g.host, guest: g.inspect(), target: "vdb"}
	must(t, s.merge(t.Context(), func(ownOverlay) error { return errCopy }))
}

func TestNoteOfAStandInShowsHowFarItsMergeGot(t *testing.T) {
	for name, c := range map[string]struct {
		commit func(*returnedGuest) error
		want   string
		stages []mergeStage
	}{
		"completed": {func(*returnedGuest) error { return nil }, "", []mergeStage{stageSwitched}},
		"failed":    {func(*returnedGuest) error { return errCopy }, errCopy.Error(), []mergeStage{stageStarted}},
		"started":   {func(g *returnedGuest) error { return g.Create() }, ErrStarted.Error(), []mergeStage{stageStarted}},
		"a lost note": {
			func(g *returnedGuest) error { return os.RemoveAll(g.note.file(g.host, stageStarted)) }, "rename", nil,
		},
		"a damaged overlay": {
			func(g *returnedGuest) error { g.forgetFormat(); return nil }, "does not name the format", []mergeStage{stagePivoting},
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			must(t, g.Destroy())
			s := standIn{host: g.host, guest: g.inspect(), target: "vda"}
			err := s.merge(t.Context(), func(ownOverlay) error {
				makeUnreadable(t, g.note.file(g.host, stageStarted)) // So it is not settled, and keeps its stage.
				return c.commit(g)
			})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got the error %v, want %q", err, c.want)
			}

			notes, err := filepath.Glob(g.note.file(g.host, ".*"))
			must(t, err)
			if !slices.EqualFunc(notes, c.stages, func(path string, s mergeStage) bool { return filepath.Ext(path) == string(s) }) {
				t.Errorf("got the notes %v, want the stages %v", notes, c.stages)
			}
			if got := stateOfDisk(g.inspect().Domain, "vda").source; (got == g.own.Aside) != (c.want == "") {
				t.Errorf("got the disk %s", got)
			}
		})
	}
}

func TestGuestChangesWhileItsStandInBorrowsAName(t *testing.T) {
	allowStandIns(t)
	for want, change := range map[string]func(*returnedGuest){
		"changed concurrently": (*returnedGuest).editDefinition,
		ErrStarted.Error():     func(g *returnedGuest) { must(g.t, g.Create()) },
	} {
		t.Run(want, func(t *testing.T) {
			g := offOnItsOverlay(t)
			g.lend().End(t.Context())
			g.duringFailedLoan(func() { change(g) })
			wantError(t, withStandIn(t.Context(), g.host, "mover", "vda", noWork(t)), want)
		})
	}
}

func TestStandInLeavesTheDefinitionOfARunningGuestAlone(t *testing.T) {
	g := offOnItsOverlay(t)
	must(t, g.Create())
	wantError(t, withStandIn(t.Context(), g.host, "mover", "vda", noWork(t)), ErrStarted.Error())
	g.wantBase(g.own.Aside)
}

func TestMergeOfAStoppedGuestEndsEarlierOnesAndChecksItsDisk(t *testing.T) {
	allowStandIns(t)
	g := offOnItsOverlay(t)
	second := g.addDisk()
	must(t, g.left().beginMerge())
	replaceForTest(t, &queryBase, func(context.Context, guestHost, string, string) (baseState, error) { return baseState{}, errStepFailed })
	wantError(t, MergeOff(t.Context(), g.host, "mover", "vdb", nil), "cannot merge into "+second.Path)
	if o := g.left().own(); o.Merging {
		t.Errorf("got %+v, want the interrupted merge to have ended", o)
	}
}
