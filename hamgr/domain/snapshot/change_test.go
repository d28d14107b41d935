package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func runningAndOff(t *testing.T, test func(t *testing.T, running bool)) {
	t.Run("running", func(t *testing.T) { test(t, true) })
	t.Run("off", func(t *testing.T) { test(t, false) })
}

func (b *bed) count(call string) int {
	return len(slices.DeleteFunc(slices.Clone(b.calls), func(name string) bool { return name != call }))
}

func (b *bed) createNew(isExternal bool, whileFrozen func(func() error) error) (apiv1.GuestSnapshot, error) {
	c := b.change("s")
	c.Snapshot.Description, c.Snapshot.External = "<before> & after", isExternal
	return c.Create(b.Context(), whileFrozen)
}

func TestCreate(t *testing.T) {
	for _, isExternal := range []bool{false, true} {
		runningAndOff(t, func(t *testing.T, running bool) {
			b := newBed(t, "<os>", activeMark+"<os>")
			b.startIf(running)
			state, frozen := b.info().State, false
			b.before["create"] = func() error {
				if want := isExternal && running; frozen != want {
					t.Errorf("the file systems are frozen: %t, want %t", frozen, want)
				}
				return nil
			}
			s, err := b.createNew(isExternal, func(take func() error) error {
				frozen = true
				defer func() { frozen = false }()
				return take()
			})
			check.Must(t, err)

			want := apiv1.GuestSnapshot{
				Name: "s", Description: "<before> & after", Time: s.Time, Current: true, External: isExternal, Memory: running && !isExternal,
			}
			if s != want || s.Time.IsZero() || !slices.Equal(b.list(), []apiv1.GuestSnapshot{want}) {
				t.Errorf("got %+v and the list %+v, want %+v", s, b.list(), want)
			}
			if got := b.metadata("s").String(); strings.Contains(got, "urn:hamgr") {
				t.Errorf("got %s, want none of hamgr's additions", got)
			}
			b.wantState(state)
			b.wantData(monday)
			b.wantFlushed()
			b.wantRecorded(true)
		})
	}
}

func TestCreateReportsEachFailure(t *testing.T) {
	runningAndOff(t, func(t *testing.T, running bool) {
		failEachCall(t, func(t *testing.T) (*bed, func() error) {
			b := newBed(t)
			b.startIf(running)
			return b, func() error {
				_, err := b.createNew(true, func(take func() error) error { return take() })
				return err
			}
		}, func(b *bed) { b.wantData(monday) })
	})
}

func TestCreateTakesNothingIfTheFreezeFails(t *testing.T) {
	b := newBed(t)
	b.start()
	if _, err := b.createNew(true, func(func() error) error { return errInjected }); !errors.Is(err, errInjected) {
		t.Errorf("got %v, want the failure of the freeze", err)
	}
	b.wantSnapshots()
}

func TestOverlaysAreAsPrivateAsTheirImages(t *testing.T) {
	b := newBed(t, with("<disk type='file' snapshot='no'><source file='DIR/scratch'/><target dev='vdc'/></disk>")...)
	b.put("scratch", "")
	check.Must(t, errors.Join(os.Chmod(b.path("vda.img"), 0o400), os.Chmod(b.path("vdb.img"), 0o660), os.Chmod(b.path("scratch"), 0o666)))
	_, err := b.createNew(true, nil)
	check.Must(t, err)
	b.wantMode("vda.s", 0o600)
	b.wantMode("vdb.s", 0o640)

	_, err = b.change("s").Revert(t.Context())
	check.Must(t, err)
	b.wantMode(b.top("vda"), 0o600)
	b.wantMode(b.top("vdb"), 0o640)
	b.wantMode("vdb.img", 0o660)
	b.wantMode("scratch", 0o666)
	if b.log.Len() > 0 {
		t.Errorf("got the warning %s", &b.log)
	}
}

// libvirt has labelled the files of a running guest, and an internal snapshot has no new files.
func TestOnlyTheOverlaysOfAStoppedGuestAreChanged(t *testing.T) {
	runningAndOff(t, func(t *testing.T, running bool) {
		b := newBed(t)
		b.put("template", emptyImage)
		b.addOverlay("vda.img", "template")
		check.Must(t, errors.Join(os.Chmod(b.path("template"), 0o400), os.Chmod(b.path("vdb.img"), 0o600)))
		b.startIf(running)
		_, err := b.createNew(running, func(take func() error) error { return take() })
		check.Must(t, err)
		b.wantMode("vda.img", 0o644)
		if running {
			b.wantMode("vdb.s", 0o644)
		}
	})
}

func TestChangesOfAGuestExcludeEachOther(t *testing.T) {
	b := newBed(t)
	wantBusy := func(guest string, want bool) {
		for range 2 {
			if Busy(guest) != want {
				t.Errorf("%s is busy: %t, want %t", guest, !want, want)
			}
		}
	}
	wantBusy(b.name, false)
	b.before["create"] = func() error {
		wantBusy(b.name, true)
		wantBusy("another", false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		b.wantError(Change{Host: b.host, Guest: b.name}.Delete(ctx), "wait for the change of a snapshot of NAME")
		return nil
	}
	_, err := b.createNew(false, nil)
	check.Must(t, err)
	wantBusy(b.name, false)
}

func TestProgressCountsWhatEachQEMUHasTransferredSinceTheCall(t *testing.T) {
	b := newBed(t)
	const first, second = 7, 8
	pid, counters := first, map[int]uint64{first: 1000, second: 50}
	replace(t, &qemuPID, func(string) int { return pid })
	replace(t, &transferred, func(pid int) uint64 {
		defer func() { counters[pid] += 300 }()
		return counters[pid]
	})

	var reports []string
	enough := make(chan struct{})
	c := b.change("s")
	c.Progress = func(done, total uint64) {
		if pid = second; len(reports) == 1 {
			close(enough)
			time.Sleep(50 * time.Millisecond) // The call must wait for this report.
		}
		reports = append(reports, fmt.Sprint(done, " of ", total))
	}
	check.Must(t, c.call(t.Context(), virt.Info{PID: first, MemoryBytes: 4096}, "revert", func(*libvirt.Domain) error {
		select {
		case <-enough:
			return nil
		case <-time.After(check.Patience):
			return errors.New("no progress has been reported")
		}
	}))
	if want := []string{"300 of 4096", "50 of 4096"}; len(reports) < 2 || !slices.Equal(reports[:2], want) {
		t.Errorf("got %q, want %q", reports, want)
	}
}

func TestSnapshotThatDisappearsAfterThePlanIsReported(t *testing.T) {
	b := newBed(t)
	b.take("other", false)
	b.wantError(b.change("s").Delete(t.Context()), `has no snapshot "s"`)
	_, err := b.change("s").Revert(t.Context())
	b.wantError(err, `has no snapshot "s"`)
	if err := b.change("s").remove(t.Context(), b.info(), 0); !virt.HasCode(err, libvirt.ERR_NO_DOMAIN_SNAPSHOT) {
		t.Errorf("got %v from libvirt, want no such snapshot", err)
	}
	b.wantSnapshots("other*")
	b.wantNoRevertPending()
}

// withHistory returns a guest that has Friday's data, and the snapshots "monday" and "tuesday".
func withHistory(t *testing.T, isExternal, running bool, edits ...string) *bed {
	b := newBed(t, edits...)
	b.startIf(running)
	b.take("monday", isExternal)
	b.write(tuesday)
	b.take("tuesday", isExternal)
	b.write(friday)
	return b
}

func TestDeleteInternalSnapshot(t *testing.T) {
	for name, left := range map[string]string{"monday": "tuesday", "tuesday": "monday"} {
		runningAndOff(t, func(t *testing.T, running bool) {
			b := withHistory(t, false, running)
			check.Must(t, b.change(name).Delete(t.Context()))
			b.wantSnapshots(left + "*")
			b.wantData(friday)
			b.wantFlushed()
			b.wantRecorded(true)
			if got := b.tool("qemu-img", "snapshot", "-l", "vdb.img"); strings.Contains(got, name) || b.count("edit") > 0 {
				t.Errorf("got %s after the calls %q, want a plain deletion of %s", got, b.calls, name)
			}
		})
	}
}

// deletions has what remains when an external snapshot of withHistory is deleted.
var deletions = map[string]struct {
	snapshot string
	data     int
	files    []string
}{
	"monday":  {"tuesday", tuesday, []string{"vda.img", "vda.tuesday", "vdb.img", "vdb.tuesday"}},
	"tuesday": {"monday", monday, []string{"vda.img", "vda.monday", "vdb.img", "vdb.monday"}},
}

func (b *bed) wantDeleted(name string) {
	b.Helper()
	left := deletions[name]
	b.wantSnapshots(left.snapshot + "*")
	b.wantFiles(left.files...)
	b.wantData(friday)
	for _, target := range targets {
		b.wantIn(baseOf(b.metadata(left.snapshot), target), left.data)
	}
}

func TestDeleteExternalSnapshot(t *testing.T) {
	for name := range deletions {
		runningAndOff(t, func(t *testing.T, running bool) {
			b := withHistory(t, true, running, with(emptyCDXML)...)
			state, reports := b.info().State, 0
			c := b.change(name)
			c.Progress = func(done, _ uint64) { reports += int(done) }
			check.Must(t, c.Delete(t.Context()))
			b.wantDeleted(name)
			b.wantState(state)
			b.wantFlushed()
			b.wantRecorded(true)

			allowed, merged := 0, 0
			if name == "tuesday" {
				merged = 2
			} else if running {
				allowed = 2
			}
			if b.count("allow merge") != allowed || reports != merged {
				t.Errorf("got the calls %q and %d reports, want %d images opened for libvirt and %d reports", b.calls, reports, allowed, merged)
			}
		})
	}
}

func TestInterruptedDeletionCanBeRepeated(t *testing.T) {
	for name := range deletions {
		runningAndOff(t, func(t *testing.T, running bool) {
			failEachCall(t, func(t *testing.T) (*bed, func() error) {
				b := withHistory(t, true, running)
				c := b.change(name)
				return b, func() error { return c.Delete(t.Context()) }
			}, func(b *bed) {
				b.wantData(friday)
				if s := b.change(name).Snapshot; s.External {
					if !s.PartlyDeleted { // A revert to it is allowed.
						for _, target := range targets {
							b.wantIn(baseOf(b.metadata(name), target), map[string]int{"monday": monday, "tuesday": tuesday}[name])
						}
					}
					if s.Description != "about "+name {
						b.Errorf("got the description %q", s.Description)
					}
					check.Must(b, b.change(name).Delete(b.Context()))
				}
				b.wantDeleted(name)
			})
		})
	}
}

func TestFailedMergeIsCancelled(t *testing.T) {
	b := withHistory(t, true, true)
	b.before["merge"] = func() error { return errLibvirt }
	b.before["cancel merge"] = func() error { return errInjected }
	err := b.change("tuesday").Delete(t.Context())
	b.wantError(err, ".tuesday into the file below it")
	if !errors.Is(err, errInjected) || b.count("merge") != 1 || b.count("cancel merge") != 2 {
		t.Errorf("got %v after the calls %q, want one merge, and the failures to cancel both", err, b.calls)
	}
	b.wantSnapshots("monday", "tuesday*!")
}

func TestDeleteExternalSnapshotOfAnotherBranchMergesNothing(t *testing.T) {
	b := withHistory(t, true, false)
	_, err := b.change("monday").Revert(t.Context())
	check.Must(t, err)
	b.calls = nil
	check.Must(t, b.change("tuesday").Delete(t.Context()))
	b.wantSnapshots("monday*")
	b.wantData(monday)
	if b.count("edit")+b.count("merge") > 0 {
		t.Errorf("got the calls %q, want a plain deletion", b.calls)
	}
}

func TestDeleteRemovesTheMemoryFile(t *testing.T) {
	b := newBed(t)
	withMemoryFile(b)
	check.Must(t, errors.Join(os.Remove(b.path("memory")), os.MkdirAll(b.path("memory/obstacle"), 0o700)))
	b.wantError(b.change("s").Delete(t.Context()), "delete DIR/memory")
	b.wantSnapshots("s*!")

	check.Must(t, os.RemoveAll(b.path("memory")))
	b.put("memory", "pages")
	check.Must(t, b.change("s").Delete(t.Context()))
	b.wantFiles("vda.img", "vdb.img")
}

func TestOnlyOverlaysAreObsoleteWithoutMemory(t *testing.T) {
	b := newBed(t)
	external(b)
	c := b.change("s")
	s, _, err := c.read(t.Context())
	check.Must(t, err)
	if _, got, err := c.planMerges(t.Context(), s); err != nil || !slices.Equal(got, []string{b.path("vda.s"), b.path("vdb.s")}) {
		t.Errorf("got %q and %v, want the two overlays", got, err)
	}
}

func TestDeleteRefusesADiskThatNoLongerLiesOnTheSnapshot(t *testing.T) {
	for name, create := range map[string]func(*bed){
		"a flat copy":     func(b *bed) { b.put("moved", emptyImage) },
		"another overlay": func(b *bed) { b.addOverlay("moved", "vdb.s") },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			external(b)
			create(b)
			b.pivot("vdb", "moved")
			b.wantError(b.change("s").Delete(t.Context()), "disk vdb of NAME no longer lies on DIR/vdb.img")
			b.wantSnapshots("s*")
			b.wantFiles("moved", "vda.img", "vda.s", "vdb.img", "vdb.s")
		})
	}
}

func TestSnapshotStaysUsableOnlyIfLibvirtHasMergedNothing(t *testing.T) {
	writingTo := func(file string) func(*bed) error {
		return func(b *bed) error { return errors.Join(errLibvirt, os.Chtimes(b.path(file), time.Now(), time.Now())) }
	}
	for name, c := range map[string]struct {
		libvirt func(*bed) error
		want    string
	}{
		"it refuses":         {func(*bed) error { return errLibvirt }, "monday"},
		"it does not answer": {func(*bed) error { return context.DeadlineExceeded }, "monday!"},
		"it writes to vda":   {writingTo("vda.img"), "monday!"},
		"it writes to vdb":   {writingTo("vdb.img"), "monday!"},
		"the second image cannot be examined": {func(b *bed) error {
			b.failAt = len(b.calls) + 2
			return errLibvirt
		}, "monday!"},
	} {
		t.Run(name, func(t *testing.T) {
			b := withHistory(t, true, true)
			for _, target := range targets {
				check.Must(t, os.Chtimes(b.path(target+".img"), time.Unix(1, 0), time.Unix(1, 0)))
			}
			b.before["delete"] = func() error { return c.libvirt(b) }
			if b.change("monday").Delete(t.Context()) == nil {
				t.Error("got no error")
			}
			b.wantSnapshots(c.want, "tuesday*")
			if got := b.change("monday").Snapshot.Description; got != "about monday" {
				t.Errorf("got the description %q", got)
			}
		})
	}
}

func TestRefusalKeepsTheMarkOfAnEarlierDeletion(t *testing.T) {
	b := withHistory(t, true, true)
	for _, failure := range []error{context.DeadlineExceeded, errLibvirt} {
		b.before["delete"] = func() error { return failure }
		if err := b.change("monday").Delete(t.Context()); !errors.Is(err, failure) {
			t.Errorf("got %v, want %v", err, failure)
		}
		b.wantSnapshots("monday!", "tuesday*")
	}
}

func TestCancelledDeletionMakesNoFurtherCall(t *testing.T) {
	b := withHistory(t, true, false)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b.before["backing files"] = func() error {
		cancel()
		b.calls = nil
		return ctx.Err()
	}
	if err := b.change("tuesday").Delete(ctx); !errors.Is(err, context.Canceled) || len(b.calls) > 0 {
		t.Errorf("got %v and the later calls %q, want the cancellation and none", err, b.calls)
	}
}

func TestAbandonDeletion(t *testing.T) {
	for name, c := range map[string]struct {
		marked    string
		busy      bool
		cancelled int
	}{
		"none was interrupted":         {},
		"hamgr's merge is left":        {marked: "tuesday", cancelled: 2},
		"hamgr's merge is in progress": {marked: "tuesday", busy: true},
		"the merge is libvirt's":       {marked: "monday"},
	} {
		t.Run(name, func(t *testing.T) {
			b := withHistory(t, true, true)
			if c.marked != "" {
				b.editMetadata(c.marked, "</description>", deletionMark+"</description>")
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.busy {
				check.Must(t, lockOf(b.name).Acquire(ctx, 1))
				busy.Store(b.name, nil)
				cancel() // It must not wait.
			}
			check.Must(t, AbandonDeletion(ctx, b.host, b.name, b.uuid))
			if got := b.count("cancel merge"); got != c.cancelled {
				t.Errorf("got %d cancelled merges, want %d", got, c.cancelled)
			}
		})
	}
}

func TestAbandonDeletionReportsEachFailure(t *testing.T) {
	failEachCall(t, func(t *testing.T) (*bed, func() error) {
		b := withHistory(t, true, true)
		b.editMetadata("tuesday", "</description>", deletionMark+"</description>")
		return b, func() error { return AbandonDeletion(t.Context(), b.host, b.name, b.uuid) }
	}, nil)
}

func TestDeletionKeepsThePermissionsOfTheOwnersImage(t *testing.T) {
	b := newBed(t)
	b.put("template", emptyImage)
	b.addOverlay("vda.img", "template")
	check.Must(t, errors.Join(os.Chmod(b.path("template"), 0o444), os.Chmod(b.path("vda.img"), 0o660)))
	external(b)
	check.Must(t, b.change("s").Delete(t.Context()))
	b.wantMode("vda.img", 0o660)
}
