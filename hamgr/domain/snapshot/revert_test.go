package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/test/check"
)

// revertCase is a guest that has a snapshot "s" of Monday, and Friday's data and definition.
type revertCase struct{ external, memory, running bool }

var revertCases = map[string]revertCase{
	"internal, off":               {},
	"internal, running":           {running: true},
	"internal with memory":        {memory: true, running: true},
	"internal with memory, off":   {memory: true},
	"external, off":               {external: true},
	"external, running":           {external: true, running: true},
	"external with a memory file": {external: true, memory: true, running: true},
}

func (c revertCase) bed(t *testing.T, edits ...string) *bed {
	b := newBed(t, edits...)
	if b.startIf(c.memory); c.external && c.memory {
		b.takeWithMemoryFile("s")
	} else {
		b.take("s", c.external)
	}
	b.stop()
	b.write(friday)
	if !c.external {
		b.take("later", false)
	}
	later := b.definition()
	later.CreateElement("title").SetText("Friday")
	b.define(later.String())
	b.startIf(c.running)
	return b
}

func (b *bed) revertToS() (lostMemory, err error) { return b.change("s").Revert(b.Context()) }

func (b *bed) settle() (*image.Revert, error) { return Settle(b.Context(), b.host, b.name) }

func (b *bed) wantNoRevertPending() {
	b.Helper()
	if note := b.note(); note != nil && (!note.Done || !b.info().IsOff()) {
		b.Errorf("got the note %+v, want at most one that a stopped guest is to be started", note)
	}
}

// wantDay checks that both disks and the definition are those of one day, and that hamgr may use the guest again.
func (b *bed) wantDay(day int) {
	b.Helper()
	b.wantData(day)
	if t := b.definition(); (t.SelectElement("title") != nil) != (day == friday) {
		b.Errorf("got %s, want the definition of day %d", t, day)
	}
	b.wantNoRevertPending()
	if b.info().Paused() {
		b.Error("the guest is left paused")
	}
	if s := b.change("s").Snapshot; day == monday && !s.Current {
		b.Errorf("got %+v, want it to be the current snapshot", s)
	} else if s.External && (b.top("vda") == "vda.img" || b.top("vdb") == "vdb.img") {
		b.Error("the guest would write to the snapshot's images")
	}
}

// interrupt begins a revert, and leaves it as a crash of hamgr would after some of libvirt's steps.
func (b *bed) interrupt(steps int) {
	b.Helper()
	b.revertError, b.revertSteps = context.Canceled, steps
	if _, err := b.revertToS(); !errors.Is(err, context.Canceled) {
		b.Fatalf("got %v, want the interruption", err)
	}
}

func TestRevert(t *testing.T) {
	for name, c := range revertCases {
		t.Run(name, func(t *testing.T) {
			b := c.bed(t, "<os>", activeMark+"<os>")
			began := time.Now()
			b.before["revert"] = func() error {
				note := b.note()
				if note.Guest != b.name || note.Snapshot != "s" || note.Start != c.running || note.Began.Before(began) {
					t.Errorf("got the note %+v", note)
				}
				return nil
			}
			b.before["flush"] = func() error {
				if b.note() == nil || b.info().State == "running" {
					t.Error("a power cut could undo the revert of a guest that runs, or has no note")
				}
				return nil
			}
			if lostMemory, err := b.revertToS(); lostMemory != nil || err != nil {
				t.Fatal(lostMemory, err)
			}

			b.wantDay(monday)
			b.wantState(map[bool]string{true: "running", false: "shut off"}[c.memory])
			b.wantFlushed()
			b.wantRecorded(true)
			// libvirt renews the generation ID itself when it starts the guest.
			if got := b.definition().String(); strings.Contains(got, "urn:hamgr") || strings.Contains(got, firstGenID) != c.memory {
				t.Errorf("got %s, want none of hamgr's additions, and a new generation ID only for a boot", got)
			}
		})
	}
}

// atEachStep runs a test for each number of steps that libvirt's revert can have made.
func atEachStep(t *testing.T, c revertCase, test func(b *bed, steps int)) {
	for steps, more := 0, true; more; steps++ {
		more = false
		t.Run(fmt.Sprint("after step ", steps), func(t *testing.T) {
			b := c.bed(t)
			test(b, steps)
			more = !b.allSteps && b.reverts > 0
		})
	}
}

func TestFailedRevertEndsAtOneOfTheTwoStates(t *testing.T) {
	for name, c := range revertCases {
		t.Run(name, func(t *testing.T) {
			atEachStep(t, c, func(b *bed, steps int) {
				b.revertError, b.revertSteps = errLibvirt, steps
				lostMemory, err := b.revertToS()
				switch untouched := c.running && steps == 0; {
				case untouched, c.external && !slices.Contains(b.steps, "delete vda"):
					b.wantError(err, "NAME keeps its present state: revert NAME: libvirt has failed")
					b.wantDay(friday)
					b.wantState(map[bool]string{true: "running", false: "shut off"}[untouched])
				case c.external:
					b.wantError(err, "libvirt has failed")
					b.wantBlocked()
					_, err := b.settle()
					check.Must(b, err)
					b.wantDay(monday)
				default:
					if err != nil || errors.Is(lostMemory, errLibvirt) != c.memory {
						b.Errorf("got %v and the loss of memory %v, want a completed revert", err, lostMemory)
					}
					b.wantDay(monday)
					b.wantState("shut off")
					b.wantFlushed()
				}
			})
		})
	}
}

// wantBlocked checks that hamgr would neither start nor copy the guest.
func (b *bed) wantBlocked() {
	b.Helper()
	if _, err := image.CheckNewest(b.Context(), b.host, b.name, image.LastRun{}, "a", false); !errors.Is(err, image.ErrReverting) {
		b.Errorf("got %v for the guest's disks, want an incomplete revert", err)
	}
}

func TestInterruptedRevertEndsAtOneOfTheTwoStates(t *testing.T) {
	for name, c := range revertCases {
		for _, powerCut := range []bool{false, true} {
			if c.external && c.memory || powerCut && !c.running {
				continue
			}
			t.Run(fmt.Sprint(name, ", power cut ", powerCut), func(t *testing.T) {
				atEachStep(t, c, func(b *bed, steps int) {
					b.interrupt(steps)
					b.wantBlocked()
					if powerCut {
						b.stop()
					}
					day, state := monday, "shut off"
					if c.external && !slices.Contains(b.steps, "delete vda") || b.info().State == "running" {
						day = friday
					}
					if b.info().Lives() {
						state = "running"
					}

					reverts, complete := b.reverts, b.allSteps
					if note, err := b.settle(); err != nil || note == nil || note.Snapshot != "s" {
						b.Fatalf("got %+v and %v, want the note", note, err)
					}
					b.wantDay(day)
					b.wantState(state)
					b.wantFlushed()
					b.wantRecorded(true)
					if b.allSteps = complete; complete && b.reverts > reverts {
						b.Error("libvirt's complete revert has been repeated")
					}
				})
			})
		}
	}
}

// settleAfterFailure checks that a guest reaches one of the two states once the failure is over.
func settleAfterFailure(b *bed) {
	b.revertError = nil
	_, err := b.settle()
	check.Must(b, err)
	if b.definition().SelectElement("title") != nil {
		b.wantDay(friday)
	} else {
		b.wantDay(monday)
	}
}

func TestRevertSurvivesTheFailureOfEachCall(t *testing.T) {
	for name, c := range map[string]struct {
		revertCase
		libvirt error // after two steps
		xml     []string
	}{
		"internal":                {revertCase: revertCase{memory: true, running: true}},
		"internal, libvirt fails": {revertCase: revertCase{memory: true, running: true}, libvirt: errLibvirt},
		"external, with a CD":     {revertCase: revertCase{external: true}, xml: with(cdXML)},
		"external, libvirt fails": {revertCase: revertCase{external: true}, libvirt: errLibvirt},
	} {
		t.Run(name, func(t *testing.T) {
			failEachCall(t, func(t *testing.T) (*bed, func() error) {
				b := c.bed(t, c.xml...)
				change := b.change("s")
				b.revertError, b.revertSteps = c.libvirt, 2
				return b, func() error {
					_, err := change.Revert(t.Context())
					return err
				}
			}, settleAfterFailure)
		})
	}
}

func TestSettleSurvivesTheFailureOfEachCall(t *testing.T) {
	for name, c := range map[string]struct {
		revertCase
		steps int
	}{
		"one disk is reverted":   {revertCase{}, 2},
		"the memory is loaded":   {revertCase{memory: true}, 4},
		"one overlay is deleted": {revertCase{external: true}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			failEachCall(t, func(t *testing.T) (*bed, func() error) {
				b := c.bed(t)
				b.interrupt(c.steps)
				return b, func() error {
					_, err := b.settle()
					return err
				}
			}, func(b *bed) {
				if b.log.Len() == 0 { // Wrong permissions do not keep the guest off.
					b.wantBlocked()
				}
				settleAfterFailure(b)
				b.wantData(monday)
			})
		})
	}
}

func TestRevertDoesNotBeginWithoutItsNote(t *testing.T) {
	b := revertCase{running: true}.bed(t)
	b.breakRecords("newest")
	b.before["revert"] = func() error { return errInjected }
	_, err := b.revertToS()
	b.wantError(err, "not a directory")
	b.wantState("running")
	b.wantData(friday)
}

// Its writes would be discarded when the revert is repeated.
func TestGuestDoesNotRunWhileItsNoteMayExist(t *testing.T) {
	b := revertCase{memory: true}.bed(t)
	b.before["flush"] = func() error { return b.breakRecords("newest") }
	_, err := b.revertToS()
	b.wantError(err, "record the disks of NAME")
	b.wantState("paused")
}

func TestFailedRevertLeavesAGuestAloneThatItsOwnerHasStarted(t *testing.T) {
	b := revertCase{external: true}.bed(t)
	b.before["revert"] = func() error {
		b.start()
		return errLibvirt
	}
	_, err := b.revertToS()
	b.wantError(err, "keeps its present state")
	b.wantState("running")
	b.wantDay(friday)
}

func TestRevertStaysIncompleteWhileAnImageCannotBeReverted(t *testing.T) {
	b := revertCase{}.bed(t)
	b.revertError, b.revertSteps = errLibvirt, 2
	intact := b.files()["vdb.img"]
	b.put("vdb.img", emptyImage)
	_, err := b.revertToS()
	b.wantError(err, "libvirt has failed")
	b.wantError(err, "revert DIR/vdb.img: exit status 1: qemu-img")
	_, err = b.settle()
	b.wantError(err, "revert DIR/vdb.img")
	b.wantBlocked()

	b.put("vdb.img", intact)
	_, err = b.settle()
	check.Must(t, err)
	b.wantDay(monday)
}

func TestFailedRevertIsCompletedForTheUEFIVariables(t *testing.T) {
	for name, variables := range map[string]string{
		"a path":   "<nvram format='qcow2'>DIR/variables</nvram>",
		"a source": "<nvram type='file' format='qcow2'><source file='DIR/variables'/></nvram>",
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, uefi(variables)...)
			b.put("variables", b.files()["vda.img"])
			internal(b)
			b.writeTo("variables", friday)
			// The test driver of libvirt 9.0 drops the format.
			replace(t, &snapshotXML, func(s *libvirt.DomainSnapshot, _ libvirt.DomainSnapshotXMLFlags) (string, error) {
				tree := treeOf(s)
				tree.FindElement("domain/os/nvram").CreateAttr("format", "qcow2")
				return tree.String(), nil
			})
			b.revertError = errLibvirt
			_, err := b.revertToS()
			check.Must(t, err)
			b.wantIn("variables", monday)
		})
	}
}

func drivesIn(e *etree.Element) (drives string) {
	for _, drive := range e.FindElements(".//devices/disk[@device='cdrom']") {
		drives += guestxml.Tree{Element: drive}.String()
	}
	return drives
}

func TestExternalRevertKeepsTheMediaInCDDrives(t *testing.T) {
	const backing = "<backingStore type='file'><format type='raw'/><source file='DIR/base.iso'/></backingStore><target"
	for name, drives := range map[string]string{
		"a file":   emptyCDXML + cdXML,
		"a chain":  strings.Replace(cdXML, "<target", backing, 1),
		"a device": "<disk type='block' device='cdrom'><source dev='DIR/sr0'/><target dev='hdc'/></disk>",
	} {
		t.Run(name, func(t *testing.T) {
			b := revertCase{external: true}.bed(t, with(drives)...)
			b.setNextDefinition("s", with(strings.Replace(drives, "setup.iso", "next.iso", 1))...)
			before := b.metadata("s")
			_, err := b.revertToS()
			check.Must(t, err)

			b.wantDay(monday)
			if got, want := drivesIn(b.metadata("s").Element), drivesIn(before.Element); got != want {
				t.Errorf("the snapshot has %s, want %s", got, want)
			}
			got, want := drivesIn(b.definition().Element), drivesIn(before.SelectElement("inactiveDomain"))
			if !slices.Equal(strings.Fields(got), strings.Fields(want)) || b.log.Len() > 0 {
				t.Errorf("the guest has %s, want %s; the log has %q", got, want, b.log.String())
			}
		})
	}
}

func TestRevertEjectsOnlyWhatLibvirtWouldReplace(t *testing.T) {
	for drive, c := range map[string]revertCase{cdXML: {}, emptyCDXML: {external: true}} {
		t.Run("", func(t *testing.T) {
			b := c.bed(t, with(drive)...)
			if _, err := b.revertToS(); err != nil || b.count("edit") > 0 {
				t.Errorf("got %v and the calls %q for %s, want no change of the snapshot", err, b.calls, drive)
			}
		})
	}
}

func TestRefusedRevertKeepsTheMediaOfTheGuestAndTheSnapshot(t *testing.T) {
	b := revertCase{external: true, running: true}.bed(t, with(cdXML)...)
	b.define(strings.Replace(b.definition().String(), "setup.iso", "friday.iso", 1))
	state := func() string { return b.definition().String() + b.metadata("s").String() }
	before := state()
	b.revertError = errLibvirt
	_, err := b.revertToS()
	b.wantError(err, "keeps its present state")
	if got := state(); got != before {
		t.Errorf("got %s, want %s", got, before)
	}
}

func TestSettleWithoutANoteDoesNotAskLibvirt(t *testing.T) {
	b := newBed(t)
	if note, err := b.settle(); note != nil || err != nil || len(b.calls) > 0 {
		t.Errorf("got %v, %v and the calls %q, want nothing", note, err, b.calls)
	}
	b.breakRecords("newest")
	_, err := b.settle()
	b.wantError(err, "not a directory")
}

func TestSettleOnlyReturnsTheNoteOfAGuestThatAwaitsItsStart(t *testing.T) {
	b := revertCase{running: true}.bed(t)
	_, err := b.revertToS()
	check.Must(t, err)
	b.write(tuesday)
	if note, err := b.settle(); note == nil || !note.Start || err != nil {
		t.Errorf("got %+v and %v, want the note that the guest is to be started", note, err)
	}
	b.wantData(tuesday)
}

// whenWaiting is a context that calls a function when somebody is about to wait.
type whenWaiting struct {
	context.Context
	call func()
}

func (w whenWaiting) Done() <-chan struct{} {
	w.call()
	return w.Context.Done()
}

// That change may be a revert that has yet to store its note.
func TestSettleWaitsForARunningChange(t *testing.T) {
	b := newBed(t)
	lock, waited := lockOf(b.name), false
	check.Must(t, lock.Acquire(t.Context(), 1))
	busy.Store(b.name, nil)
	ctx := whenWaiting{t.Context(), sync.OnceFunc(func() {
		waited = true
		busy.Delete(b.name)
		lock.Release(1)
	})}
	if note, err := Settle(ctx, b.host, b.name); note != nil || err != nil || !waited {
		t.Errorf("got %v and %v (waited: %t), want nothing after the change", note, err, waited)
	}
}

func TestSettleWaitsForLibvirtsRevert(t *testing.T) {
	b := revertCase{memory: true}.bed(t)
	b.interrupt(4)
	b.job = libvirt.DOMAIN_JOB_UNBOUNDED
	_, err := b.settle()
	b.wantError(err, "libvirt is still working on it")
	b.wantState("paused")
	b.wantBlocked()
}

func TestSettleKeepsWhatHasHappenedSince(t *testing.T) {
	for name, c := range map[string]struct {
		since func(*bed)
		state string
	}{
		"the owner has started the guest": {(*bed).start, "running"},
		"the owner has paused it":         {func(b *bed) { b.start(); must(b.domain.Suspend()) }, "paused"},
		"the owner has reverted it": {func(b *bed) {
			s := result(b.domain.SnapshotLookupByName("s", 0))
			must(errors.Join(s.RevertToSnapshot(0), s.Free()))
		}, "running"},
		"it runs on another host": {
			defining("<os>", strings.Replace(activeMark, "active", "waiting", 1)+"<os>"), "shut off",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := revertCase{memory: true}.bed(t)
			b.interrupt(2)
			b.write(tuesday)
			c.since(b)
			if note, err := b.settle(); note == nil || err != nil {
				t.Errorf("got %v and %v, want the note", note, err)
			}
			b.wantData(tuesday)
			b.wantState(c.state)
			b.wantNoRevertPending()
			b.wantRecorded(name != "it runs on another host")
		})
	}
}

func TestSettleLeavesDoubtfulWritesToTheOwner(t *testing.T) {
	writtenMuchLater := func(file, other string) func(*bed) {
		return func(b *bed) {
			began := b.backdateNote()
			check.Must(b, os.Chtimes(b.path(other), began, began))
			check.Must(b, os.Chtimes(b.path(file), began, began.Add(revertLimit+time.Second)))
		}
	}
	const mayHaveRun = "somebody may have started the guest"
	for name, c := range map[string]struct {
		since func(*bed)
		want  string
	}{
		"the snapshot is gone":    {func(b *bed) { b.forget("s") }, "has no snapshot"},
		"the guest has shut down": {func(b *bed) { b.start(); must(b.domain.Shutdown()) }, mayHaveRun},
		"a late write to vda":     {writtenMuchLater("vda.img", "vdb.img"), mayHaveRun},
		"a late write to vdb":     {writtenMuchLater("vdb.img", "vda.img"), mayHaveRun},
	} {
		t.Run(name, func(t *testing.T) {
			b := revertCase{running: true}.bed(t)
			b.interrupt(2)
			b.write(tuesday)
			c.since(b)
			_, err := b.settle()
			b.wantError(err, c.want)
			b.wantError(err, "hamgr snapshot revert NAME s")
			b.wantData(tuesday)
			b.wantBlocked()
		})
	}
}

func TestSettleCompletesTheRevertOfAGuestThatHadShutDownBefore(t *testing.T) {
	b := revertCase{running: true}.bed(t)
	check.Must(t, b.domain.Shutdown())
	b.interrupt(2)
	_, err := b.settle()
	check.Must(t, err)
	b.wantDay(monday)
}

// backdateNote returns the new beginning of the revert, which is longer ago than an attempt can take.
func (b *bed) backdateNote() time.Time {
	note := b.note()
	note.Began = note.Began.Add(-2 * revertLimit)
	check.Must(b, image.BeginRevert(b.Context(), b.host, *note))
	return note.Began
}

func TestSettleCompletesARevertAfterALongOutage(t *testing.T) {
	for name, prepare := range map[string]func(*bed, time.Time){
		"files": func(b *bed, began time.Time) {
			for _, target := range targets {
				check.Must(b, os.Chtimes(b.path(target+".img"), began, began.Add(time.Minute)))
			}
		},
		"devices, whose times mean nothing": func(b *bed, _ time.Time) {
			replace(b.T, &stat, func(context.Context, string) (fs.FileInfo, error) { return os.Stat(b.dir) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := revertCase{}.bed(t)
			b.interrupt(2)
			prepare(b, b.backdateNote())
			// The writes of this attempt must not count as the guest's in the next one.
			b.before["define"] = func() error { return errInjected }
			_, err := b.settle()
			b.wantError(err, errInjected.Error())

			clear(b.before)
			_, err = b.settle()
			check.Must(t, err)
			b.wantDay(monday)
		})
	}
}

func TestSettleWritesNothingUnlessItHasRenewedTheNote(t *testing.T) {
	b := revertCase{}.bed(t)
	b.interrupt(0)
	b.before["stat"] = func() error { return b.breakRecords("newest") }
	_, err := b.settle()
	b.wantError(err, "record the disks of NAME")
	b.wantData(friday)
}

func TestRepeatedRevertWithAMemoryFileLeavesTheGuestOff(t *testing.T) {
	b := revertCase{external: true, memory: true}.bed(t)
	b.interrupt(0)
	removing("vda.s")(b)
	_, err := b.settle()
	check.Must(t, err)
	b.wantState("shut off")
	b.wantDay(monday)
}

func TestRevertThatWouldDeleteAnotherSnapshotsDataIsRefused(t *testing.T) {
	b := withHistory(t, true, false)
	_, err := b.change("monday").Revert(t.Context())
	check.Must(t, err)
	// As in libvirt, a snapshot with children keeps its <disks>. Its <revertDisks> go with the next snapshot.
	s := b.metadata("monday")
	for _, target := range targets {
		overlayOf(s, target).CreateAttr("file", b.path(target+".monday"))
	}
	b.redefine(s, 0)
	b.take("s", true)
	check.Must(t, b.change("s").Delete(t.Context()))

	q := apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotRevert, Name: "tuesday"}
	_, err = Plan(t.Context(), b.host, Guest{Domain: b.info().Domain}, q)
	b.wantError(err, "libvirt would delete the data of tuesday")
}

func TestSettleLeavesNoGuestOnTheSnapshotsImages(t *testing.T) {
	b := revertCase{external: true, memory: true, running: true}.bed(t)
	b.interrupt(2)
	b.stop() // QEMU could not load the memory.
	_, err := b.settle()
	check.Must(t, err)
	if b.top("vda") == "vda.img" {
		t.Error("the guest would write to the snapshot's images")
	}
}

func TestRepeatedRevertStillStartsTheGuest(t *testing.T) {
	b := revertCase{}.bed(t)
	check.Must(t, image.BeginRevert(t.Context(), b.host, image.Revert{Guest: b.name, Snapshot: "s", Start: true}))
	_, err := b.revertToS()
	if note := b.note(); err != nil || note == nil || !note.Start || !note.Done {
		t.Errorf("got %v and the note %+v, want one that only awaits the start", err, note)
	}
}

func TestFailedRepetitionLeavesNoGuestOnTheSnapshotsImages(t *testing.T) {
	b := revertCase{external: true, memory: true, running: true}.bed(t)
	b.interrupt(2)
	b.stop() // QEMU could not load the memory.
	b.before["revert"] = func() error { return libvirt.Error{Message: "cannot load the memory"} }
	_, err := b.revertToS()
	b.wantError(err, "cannot load the memory")
	b.wantBlocked()
}

func TestDiskOutsideASnapshotNeedsNoOverlay(t *testing.T) {
	b := revertCase{external: true}.bed(t)
	c := b.change("s")
	s, _, err := c.read(t.Context())
	check.Must(t, err)
	for _, disk := range s.tree.FindElements("disks/disk") {
		disk.CreateAttr("snapshot", "no")
	}
	if intact, err := c.hasOverlays(t.Context(), s.xml.Domain, s); !intact || err != nil {
		t.Errorf("got %t and %v, want the images to count as the guest's present ones", intact, err)
	}
}
