package image

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func (g *returnedGuest) left() leftGuest {
	return leftGuest{T: g.t, h: g.host, domain: g.Domain, uuid: g.note.UUID, path: g.own.Path}
}

// offOnItsOverlay returns a guest that is off, and whose definition has the set-aside name below its overlay.
func offOnItsOverlay(t *testing.T) *returnedGuest {
	g := newReturnedGuest(t)
	must(t, g.Destroy())
	g.defineChain(g.note.Overlay, g.own.Aside)
	return g
}

// defineChain defines the guest's disk as qcow2 files on top of a raw one.
func (g *returnedGuest) defineChain(paths ...string) {
	var chain []Image
	for _, path := range paths {
		chain = append(chain, Image{Path: path, Format: "qcow2", Inode: 1})
	}
	chain[len(chain)-1].Format = "raw"
	text, tree, err := g.host.ReadDefinition(g.t.Context(), "mover")
	must(g.t, err)
	SetSource(diskIn(tree, "vda"), chain[0], chain[1:]...)
	must(g.t, g.host.Redefine(g.t.Context(), "mover", text, tree.String()))
}

func (g *returnedGuest) lend() *Loan {
	loan, err := LendFor(g.t.Context(), g.host, "mover")
	must(g.t, err)
	return loan
}

// startOnLoan starts the guest as hamgr does, so that libvirt knows the image by the owner's name.
func startOnLoan(t *testing.T) *returnedGuest {
	g := offOnItsOverlay(t)
	loan := g.lend()
	must(t, g.Create())
	loan.End(t.Context())
	return g
}

// wantBase checks the backing files in the guest's definition.
func (g *returnedGuest) wantBase(want ...string) {
	g.t.Helper()
	var got []string
	for _, source := range guestxml.Build("domain", g.inspectDefinition()).FindElements("//backingStore/source") {
		got = append(got, nameOf(source))
	}
	if !slices.Equal(got, want) {
		g.t.Errorf("got the backing files %q, want %q", got, want)
	}
}

func TestNameIsLentOnlyWhileQEMUStarts(t *testing.T) {
	g := offOnItsOverlay(t)
	first, second := g.lend(), g.lend()
	g.wantBase(g.own.Path)
	first.End(t.Context())
	if taken := g.left().tidy(true); len(taken) > 0 {
		t.Errorf("got %+v, want the lent name not to count as taken", taken)
	}
	g.left().wantFiles("mover.img")
	g.left().wantCheck(storageid.Present)
	must(t, errors.Join(CheckBasesOf(t.Context(), g.host, "mover"), g.own.CheckNameFree(t.Context(), g.note.UUID)))
	if _, _, exists := g.own.Usage(t.Context()); !exists || g.own.Location() != g.own.Path {
		t.Errorf("got the location %s, want an image that exists under the owner's name", g.own.Location())
	}

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if AwaitSetAside(ctx, g.own.Aside); ctx.Err() == nil {
		t.Error("a reader has not waited for the start")
	}
	second.End(ctx)
	g.left().wantAside()
	g.wantBase(g.own.Path)
	if o := g.left().own(); o.Stamp != g.own.Stamp {
		t.Errorf("got %+v, want the stamp on which a replica relies", o)
	}

	resolved, err := Resolved(t.Context(), g.host, g.inspectDefinition())
	if got := referencedPaths(resolved); !slices.Contains(got, g.own.Aside) || slices.Contains(got, g.own.Path) || err != nil {
		t.Errorf("got %q and %v, want the name that the image has", got, err)
	}
}

func TestReaderWaitsUntilTheNameIsTakenBack(t *testing.T) {
	g := offOnItsOverlay(t)
	loan := g.lend()
	must(t, editOwn(t.Context(), g.host, g.note.UUID, func(*ownEdit) error { // This delays the rename, as LVM or AppArmor do.
		go loan.End(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if AwaitSetAside(ctx, g.own.Aside); ctx.Err() == nil {
			t.Error("a reader has not waited for the rename")
		}
		return nil
	}))
	AwaitSetAside(t.Context(), g.own.Aside)
	g.left().wantAside()
}

func TestImageIsFoundWhileItsNameChanges(t *testing.T) {
	g := offOnItsOverlay(t)
	loan := g.lend()
	data, err := AtEitherName(t.Context(), g.own, func(path string) ([]byte, error) {
		if path == g.own.Name {
			loan.End(t.Context())
		}
		return os.ReadFile(path)
	})
	if string(data) != "data" || err != nil {
		t.Errorf("got %q and %v, want the image", data, err)
	}
}

func TestCrashWhileANameIsLent(t *testing.T) {
	crash := func(t *testing.T) *returnedGuest {
		g := offOnItsOverlay(t)
		g.lend()
		loans.add(g.own.Aside, -1)
		return g
	}
	t.Run("the image is set aside again", func(t *testing.T) {
		g := crash(t)
		g.left().tidy(false)
		g.left().wantAside()
		must(t, CheckBasesOf(t.Context(), g.host, "mover"))
	})
	t.Run("the guest starts again", func(t *testing.T) {
		g := crash(t)
		g.lend().End(t.Context())
		g.left().wantAside()
	})
	t.Run("a partly merged image is not booted", func(t *testing.T) {
		g := crash(t)
		must(t, g.left().beginMerge())
		g.define(g.own.Path, "raw")
		wantError(t, g.left().reclaim(), "a merge into it is unfinished")
		g.left().tidy(true)
		g.left().wantFiles("mover.img.hamgr-base")
	})
	t.Run("a start from the image could not be recorded", func(t *testing.T) {
		g := crash(t)
		g.define(g.own.Path, "raw")
		must(t, g.Create())
		g.left().tidy(true)
		g.left().wantFiles("mover.img")
	})
	t.Run("the guest has run from the image since", func(t *testing.T) {
		g := crash(t)
		g.define(g.own.Path, "raw")
		must(t, os.WriteFile(g.own.Path, []byte("later data"), 0o600))
		g.left().tidy(true)
		g.left().wantFiles("mover.img")
	})
	t.Run("the definition from before the move is still there", func(t *testing.T) {
		g := crash(t)
		g.define(g.own.Path, "raw")
		g.left().tidy(true)
		if o := g.left().own(); !o.IsAside || o.Stamp != g.own.Stamp {
			t.Fatalf("got %+v, want the base on which a replica relies", o)
		}
		g.left().wantAside()
	})
}

func TestGuestStartsEvenIfNoNameCanBeLent(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*returnedGuest)
		files  []string
	}{
		"a backup has been restored there": {func(g *returnedGuest) { g.left().restoreBackup() }, []string{"mover.img", "mover.img.hamgr-base"}},
		"the image is being repaired":      {func(g *returnedGuest) { g.changeOwn(func(o *Own) { o.Repairing = true }) }, []string{"mover.img.hamgr-base"}},
		"the owner's link is gone":         {func(g *returnedGuest) { g.changeOwn(func(o *Own) { o.Path += ".link" }) }, []string{"mover.img.hamgr-base"}},
	} {
		t.Run(name, func(t *testing.T) {
			g := offOnItsOverlay(t)
			g.lend().End(t.Context())
			c.change(g)
			defer g.lend().End(t.Context())
			g.wantBase(g.own.Aside)
			g.left().wantFiles(c.files...)
			g.left().wantData(g.own.Aside, "data")
		})
	}
}

// slowProgram installs a script, and returns a context that ends while it is running.
func slowProgram(t *testing.T, path, script string) context.Context {
	must(t, os.WriteFile(path, []byte("#!/bin/sh\n: >\"$0.began\"\nsleep 0.3\n"+script+"\n"), 0o700))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		_ = wait.Until(ctx, time.Millisecond, func() bool { return lookFor(path+".began") == nil })
	}()
	return ctx
}

func TestStartWaitsForARenameThatHasBegun(t *testing.T) {
	v := newLeftVolume(t)
	must(t, v.setAside())
	_, tree, err := v.h.ReadDefinition(t.Context(), "mover")
	must(t, err)
	SetSource(diskIn(tree, "vda"), Image{Path: v.overlay(), Format: "qcow2"}, Image{Path: v.own().Aside, Format: "raw"})

	defer Lend(slowProgram(t, v.bin+"/lvm", `mv -T "$2" "$3"`), v.h, tree).End(t.Context())
	must(t, wait.Until(t.Context(), time.Millisecond, func() bool { return lookFor(v.bin+"/lvm.began") != nil || lookFor(v.path) == nil }))
	wantError(t, lookFor(nameOf(tree.FindElement("//backingStore/source"))), "")
}

func TestSavedMemoryKeepsTheSetAsideName(t *testing.T) {
	g := offOnItsOverlay(t)
	must(t, errors.Join(g.Create(), g.ManagedSave(0)))
	defer func() { must(t, g.ManagedSaveRemove(0)) }()
	loan, err := LendToResume(t.Context(), g.host, "mover")
	must(t, err)
	defer loan.End(t.Context())
	g.left().wantAside()
}

// libvirt resumes a guest with the definition in its saved memory, and opens whatever has the names in that.
func TestSavedMemoryIsNotResumedOnTopOfAnotherImage(t *testing.T) {
	g := startOnLoan(t)
	g.left().restoreBackup()
	must(t, g.ManagedSave(0))
	defer func() { must(t, g.ManagedSaveRemove(0)) }()
	_, err := LendToResume(t.Context(), g.host, "mover")
	wantError(t, err, "its saved memory needs")
	g.wantBase(g.own.Path)

	must(t, os.Remove(g.own.Path))
	loan, err := LendToResume(t.Context(), g.host, "mover")
	must(t, err)
	g.left().wantData(g.own.Path, "data")
	loan.End(t.Context())
	g.left().wantAside()
}

func TestNameIsLentToACopyOfTheImage(t *testing.T) {
	g := offOnItsOverlay(t)
	must(t, errors.Join(os.Rename(writeImage(t, g.own.Path+".new"), g.own.Aside), os.Chtimes(g.own.Aside, time.Time{}, time.Unix(0, g.own.Version.Modified))))
	loan := g.lend()
	g.left().wantCheck(storageid.Present)
	g.left().wantFiles("mover.img")
	loan.End(t.Context())
	g.left().wantAside()
}

func TestOnlyTheImageBelowAnOverlayGetsItsName(t *testing.T) {
	g := offOnItsOverlay(t)
	older := g.own
	older.Aside, older.Retired = writeImage(t, g.own.Aside+"-2"), true
	must(t, ownFile(g.host, g.note.UUID).Store(OwnRecord{Images: []Own{older, g.own}}))
	_, tree, err := g.host.ReadDefinition(t.Context(), "mover")
	must(t, err)
	UseOwnersNames(g.host, tree)
	if bases := basesIn(g.host, tree); len(bases) != 1 || bases[0].Aside != g.own.Aside || nameOf(bases[0].source) != g.own.Path {
		t.Errorf("got %+v, want only %s, under the owner's name", bases, g.own.Aside)
	}

	to := destination{taken: map[string]bool{}}
	if to.reserveBases(g.host, g.inspectDefinition()); !to.taken[g.own.Path] {
		t.Error("a moved disk could take the name of the image below it")
	}

	setPath(tree.FindElement("devices/disk/source"), "/vms/clone.qcow2", false)
	if bases := basesIn(g.host, tree); len(bases) > 0 {
		t.Errorf("got %+v below a file of the owner, want nothing", bases)
	}
}

func TestImageHasItsNameFromTheStartOfAMerge(t *testing.T) {
	for failing, merged := range map[string]bool{"": true, "pivot": false} {
		t.Run(failing, func(t *testing.T) {
			g := startOnLoan(t)
			q := newMergingQEMU(t, g.host, g.Domain, g.note.Overlay, g.own.Path)
			q.onStep = func(step string) error {
				g.left().tidy(true)
				if g.left().wantFiles("mover.img"); step == failing {
					return errStepFailed
				}
				return nil
			}
			if err := g.runReturn(t.Context(), 0); (err == nil) != merged {
				t.Errorf("got %v, want a merge: %t", err, merged)
			}
			g.wantDisk(merged)
			g.left().wantFiles(map[bool]string{true: "mover.img", false: "mover.img.hamgr-base"}[merged])
		})
	}
}

func TestNothingIsMergedWhileAnotherFileHasTheName(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *returnedGuest{"lent": startOnLoan, "not lent": newReturnedGuest} {
		t.Run(name, func(t *testing.T) {
			g := start(t)
			g.withQEMU()
			g.left().restoreBackup()
			wantError(t, g.runReturn(t.Context(), 0), errNameTaken.Error())
			g.wantUntouchedImage()
			g.left().wantData(g.own.Path, "backup")
			if taken := g.left().tidy(true); len(taken) != 1 {
				t.Errorf("got %+v, want the name to be reported", taken)
			}
		})
	}
}

func TestStoppedGuestIsNotDefinedOnTopOfAnotherImage(t *testing.T) {
	g := startOnLoan(t)
	g.left().restoreBackup()
	g.left().tidy(true)
	g.wantBase(g.own.Path) // Both definitions of a running guest must agree.

	must(t, g.Destroy())
	g.left().tidy(false)
	g.wantBase(g.own.Aside)

	must(t, os.Remove(g.own.Path))
	g.lend().End(t.Context())
	g.wantBase(g.own.Path)
}

// The owner has chosen a restored backup, and has protected the guest with --overlay.
func TestOverlayOnANewImageOfThatNameKeepsItsBase(t *testing.T) {
	g := offOnItsOverlay(t)
	g.left().restoreBackup()
	overlay := filepath.Join(filepath.Dir(g.note.Overlay), overlayName("vda"))
	writeQcow2(t, overlay, g.own.Path)
	g.defineChain(overlay, g.own.Path)

	g.left().tidy(true)
	g.wantBase(g.own.Path)
	g.lend().End(t.Context())
	g.wantBase(g.own.Path)
}

func TestImageBelowAnExternalSnapshotAvoidsATakenName(t *testing.T) {
	g, snapshot := offOnItsOverlay(t), realTempDir(t)+"/mover.snapshot"
	writeQcow2(t, snapshot, g.note.Overlay)
	g.defineChain(snapshot, g.note.Overlay, g.own.Path)
	g.left().replicate(Disk{Target: "vda", Image: Image{Path: snapshot, Format: "qcow2"}}) // This retires the image.
	g.left().restoreBackup()
	g.left().tidy(true)
	g.wantBase(g.note.Overlay, g.own.Aside)
}

// tar and rsync replace a link instead of writing to its target.
func TestStoppedGuestAvoidsALinkThatHasBeenReplaced(t *testing.T) {
	g, link := offOnItsOverlay(t), t.TempDir()+"/link"
	must(t, os.Symlink(g.own.Name, link))
	g.changeOwn(func(o *Own) { o.Path, o.Source = link, link })
	g.lend().End(t.Context())
	g.left().tidy(true)
	g.wantBase(link)

	must(t, os.Rename(writeImage(t, link+".restored"), link))
	g.left().tidy(true)
	g.wantBase(g.own.Aside)
}

func TestLinkThatLeadsNowhereIsNoOtherFile(t *testing.T) {
	g, dir := offOnItsOverlay(t), t.TempDir()
	must(t, os.Symlink("loop", dir+"/loop"))
	for _, link := range []string{dir + "/loop", writeImage(t, dir+"/file") + "/link"} {
		g.changeOwn(func(o *Own) { o.Path, o.Source = link, link })
		g.left().tidy(true)
	}
}

func TestLinkThatCannotBeExaminedIsReported(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g, link := offOnItsOverlay(t), writeImage(t, t.TempDir()+"/link")
		g.changeOwn(func(o *Own) { o.Path, o.Source = link, link })
		calls.failing(t, inject.Call{Name: "statx", Path: link}, func() {
			if _, err := g.left().tryTidy(g.left().h, true); !errors.Is(err, unix.EIO) {
				t.Errorf("got %v, want the I/O error", err)
			}
		})
	})
}

func TestDanglingLinkOnAnotherFileSystemIsNoOtherFile(t *testing.T) {
	check.NeedRoot(t)
	g, dir := offOnItsOverlay(t), t.TempDir()
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	defer func() { must(t, unix.Unmount(dir, 0)) }()
	link := dir + "/link"
	must(t, os.Symlink(g.own.Name, link))
	g.changeOwn(func(o *Own) { o.Path, o.Source = link, link })
	g.lend().End(t.Context())
	g.left().tidy(true)
	g.wantBase(link)

	must(t, os.Rename(writeImage(t, link+".restored"), link))
	g.left().tidy(true)
	g.wantBase(g.own.Aside)
}

// virsh start opens whatever has the owner's name.
func TestGuestOnTopOfAnotherImageIsNotReplicated(t *testing.T) {
	g := startOnLoan(t)
	g.left().restoreBackup()
	i, disks := g.inspect(), []Disk{{Target: "vda", Image: Image{Path: g.note.Overlay}}}
	i.PID = os.Getpid()
	must(t, SettleBases(t.Context(), g.host, i, disks))
	f, err := os.Open(g.own.Path)
	must(t, err)
	defer f.Close()
	wantError(t, SettleBases(t.Context(), g.host, i, disks), "runs on top of another image")
}

func TestStoppedGuestIsMergedAfterItsProtection(t *testing.T) {
	allowStandIns(t)
	g := offOnItsOverlay(t)
	replaceForTest(t, &queryBase, func(context.Context, guestHost, string, string) (baseState, error) {
		g.left().wantFiles("mover.img")
		return baseState{}, errStepFailed
	})
	wantError(t, MergeIntoOwn(t.Context(), g.host, "mover", g.note.UUID, func() {}), errStepFailed.Error())
	g.left().wantAside()
}

// The guest was started by an earlier release, or its name could not be lent.
func TestImageKeepsTheNameThatItsQEMUKnows(t *testing.T) {
	g := newReturnedGuest(t)
	g.withQEMU()
	must(t, g.runReturn(t.Context(), 0))
	g.wantDisk(true)
	g.left().wantFiles("mover.img.hamgr-base")

	must(t, errors.Join(g.Destroy(), g.Create()))
	g.left().tidy(false)
	g.left().wantFiles("mover.img.hamgr-base")

	s, err := g.CreateSnapshotXML("<domainsnapshot/>", 0)
	must(t, errors.Join(err, g.Destroy()))
	g.left().tidy(false)
	g.left().wantFiles("mover.img.hamgr-base")

	must(t, errors.Join(s.Delete(0), s.Free(), g.left().reclaim()))
	g.left().wantFiles("mover.img")
	if got := namesIn(g.inspectDefinition())["vda"]; got != g.own.Path {
		t.Errorf("got the disk %s, want the owner's name", got)
	}
	report, err := CheckNewest(t.Context(), g.host, "mover", LastRun{Host: "h1", Generation: 3}, "h1", false)
	if report.Problem() != "" || err != nil {
		t.Errorf("got %q and %v, want the newest image", report.Problem(), err)
	}
	g.left().tidy(false)
	g.left().wantNoRecord()
}

func TestDefinitionFollowsAnImageThatHasGotItsNameBack(t *testing.T) {
	g := newReturnedGuest(t)
	g.withQEMU()
	must(t, errors.Join(g.runReturn(t.Context(), 0), g.Destroy()))
	must(t, os.Rename(g.own.Aside, g.own.Path)) // The rest was interrupted.

	g.left().tidy(true)
	if got := namesIn(g.inspectDefinition())["vda"]; got != g.own.Path {
		t.Errorf("got the disk %s, want the name that the image has", got)
	}
}

// giveBackWithALink does what level 14 did after a merge.
func (g leftGuest) giveBackWithALink() (link string) {
	link = g.own().Aside
	must(g.T, errors.Join(g.giveBack(), os.Symlink(filepath.Base(g.path), link)))
	g.changeOwn(func(o *Own) { o.Aside = link })
	return link
}

// libvirt puts an external snapshot into the persistent definition only if that has the running guest's name for the image.
func TestDefinitionsAgreeOnALinkOfAnEarlierRelease(t *testing.T) {
	g := asideFile(t)
	link := g.giveBackWithALink()
	g.defineWith(g.path, link)
	must(t, g.domain.Create())
	g.defineWith(link, g.path)
	for _, want := range []string{link, g.path} {
		g.tidy(false)
		if defined, err := lookUpGuest(t.Context(), g.h, g.uuid); defined.next["vda"] != want || err != nil {
			t.Errorf("got %+v and %v, want %s", defined, err, want)
		}
		_ = g.domain.Destroy()
	}
	g.wantData(link, "data")
}

// An external snapshot has the link's name in its header for good.
func TestLinkOfAnEarlierReleaseOutlastsLaterMoves(t *testing.T) {
	g := asideFile(t)
	link := g.giveBackWithALink()
	g.replicate(Disk{Target: "vda", Image: Image{Path: link, Format: "raw"}})
	must(t, g.setAside())
	g.tidy(true)
	g.wantFiles("web.img.hamgr-base", "web.img.hamgr-base-2")
	must(t, g.giveBack())
	g.tidy(false)
	g.wantData(link, "data")

	must(t, os.Remove(g.path))
	g.tidy(false)
	g.wantNoRecord()
}

func TestLinkOfAVolumeComesBackAfterAReboot(t *testing.T) {
	v := newLeftVolume(t)
	must(t, v.setAside())
	link := v.giveBackWithALink()
	for _, restore := range []func(){func() { v.tidy(true) }, func() { must(t, v.reclaim()) }} {
		must(t, os.Remove(link))
		restore()
		wantError(t, lookFor(link), "")
	}
}

func TestPlaceholderOfAnEarlierReleaseIsRemoved(t *testing.T) {
	for name, do := range map[string]func(leftGuest){
		"web.img.hamgr-base": func(g leftGuest) { g.tidy(true) },
		"web.img":            func(g leftGuest) { must(g.T, g.reclaim()) },
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			must(t, os.Symlink(placeholderFor(g.uuid), g.path))
			do(g)
			g.wantFiles(name)
			g.wantData(filepath.Dir(g.path)+"/"+name, "data")
		})
	}
}

func TestAppArmorAllowsTheSetAsideName(t *testing.T) {
	g, dir := offOnItsOverlay(t), t.TempDir()
	replaceForTest(t, &appArmorProfiles, dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	profile := dir + "/libvirt-" + g.note.UUID
	must(t, errors.Join(os.WriteFile(dir+"/apparmor_parser", []byte("#!/bin/sh\ncp \"$2\" \"$2.loaded\"\n"), 0o700),
		os.WriteFile(profile, []byte("profile g {\n  #include <files>\n}\n"), 0o600)))
	for range 2 {
		g.lend().End(t.Context())
		g.left().wantData(profile+".loaded", "profile g {\n  #include <files>\n  \""+g.own.Aside+"\" rk,\n}\n")
	}

	must(t, allowReadsInAppArmor(t.Context(), g.note.UUID, g.own.Aside, `a" rw, "/**`))
	if rules, _ := os.ReadFile(profile); !strings.Contains(string(rules), `/a? rw, ?/??" rk,`) {
		t.Errorf("got %s, want a name that stays text", rules)
	}

	makeUnreadable(t, profile)
	g.lend().End(t.Context())
	g.left().wantFiles("mover.img") // A failover would need the rule.
}

// A rule that is in the profile counts as loaded.
func TestAppArmorLoadsARuleEvenIfTimeRunsOut(t *testing.T) {
	dir := realTempDir(t)
	replaceForTest(t, &appArmorProfiles, dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	path, profile := writeImage(t, dir+"/web.img"), dir+"/libvirt-u"
	must(t, os.WriteFile(profile, []byte("profile g {\n}\n"), 0o600))

	_ = allowReadsInAppArmor(slowProgram(t, dir+"/apparmor_parser", `cp "$2" "$2.loaded"`), "u", path, "aside")
	must(t, allowReadsInAppArmor(t.Context(), "u", path, "aside"))
	leftGuest{T: t}.wantData(profile+".loaded", "profile g {\n  \""+dir+"/aside\" rk,\n}\n")
}

func TestReturnedGuestHasItsOwnersSettings(t *testing.T) {
	const label = `<seclabel model="dac" relabel="no"/>`
	for name, c := range map[string]struct{ owners, edit, want string }{
		"the defaults":      {``, ``, ``},
		"its own":           {` cache="writeback" io="threads" discard="ignore" copy_on_read="on"`, ``, ` cache="writeback" io="threads" discard="ignore" copy_on_read="on"`},
		"write-through":     {` cache="writethrough"`, ``, ` cache="writethrough"`},
		"edited while away": {` cache="none"`, `unsafe`, ` cache="unsafe"`},
	} {
		t.Run(name, func(t *testing.T) {
			disk := func(driver, source string) guestxml.Tree {
				tree, err := guestxml.ReadTree(`<domain><devices><disk type="volume"><driver name="qemu" type="raw"` + driver + `/>` + source +
					`<target dev="vda"/></disk></devices></domain>`)
				must(t, err)
				return tree
			}
			source := `<source startupPolicy="optional" pool="vms" volume="web">` + label + `</source>`
			tree, o := disk(c.owners, source), Own{Target: "vda", Path: "/vms/web", Source: "vms/web"}
			o.recordSettings(t.Context(), tree)

			SetSource(diskIn(tree, "vda"), Image{Path: t.TempDir() + "/" + storage.OwnOverlayName("vda"), Format: "qcow2"}, Image{Path: o.Path, Format: "raw"})
			o.recordSettings(t.Context(), tree)
			base := definedBase{o, tree.FindElement("//backingStore/source")}
			base.useOwnersName()
			if got := guestxml.Text(diskIn(tree, "vda")); strings.Contains(got, "unmap") || strings.Contains(got, "startupPolicy") || !strings.Contains(got, label) {
				t.Errorf("got %s, want an overlay with the owner's setting for discards, and an image with its label", got)
			}
			if c.edit != "" {
				tree.FindElement("//driver").CreateAttr("cache", c.edit)
			}

			o.attach(t.Context(), diskIn(tree, "vda"), o.nameInUse(), "raw")
			got, err := tree.Domain()
			want, unparsed := disk(c.want, source).Domain()
			must(t, errors.Join(err, unparsed))
			if got, want := guestxml.Text(guestxml.Build("d", got)), guestxml.Text(guestxml.Build("d", want)); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestLentImageIsAVolumeOnlyIfLibvirtFindsIt(t *testing.T) {
	g := offOnItsOverlay(t)
	g.changeOwn(func(o *Own) { o.Source = "vms/mover.img" })
	g.lend().End(t.Context())
	g.wantBase(g.own.Path)

	startPool(t, g.host, `<pool type='dir'><name>vms</name><target><path>`+filepath.Dir(g.own.Path)+`</path></target></pool>`)
	must(t, withPool(t.Context(), g.host, "vms", func(p storagePool) error {
		v, err := p.StorageVolCreateXML(`<volume><name>mover.img</name><capacity>1</capacity></volume>`, 0)
		t.Cleanup(func() { must(t, errors.Join(v.Delete(libvirt.STORAGE_VOL_DELETE_NORMAL), v.Free())) })
		return err
	}))
	for since, want := range map[uint32]string{1 << 31: g.own.Path, 0: "vms/mover.img"} {
		replaceForTest(t, &keepsVolumesSince, since)
		g.lend().End(t.Context())
		g.wantBase(want)
		g.left().wantAside()
	}
}

func TestReturnedImageHasItsOwnerAgain(t *testing.T) {
	check.NeedRoot(t)
	for name, inUse := range map[string]bool{"the guest is off": false, "libvirt restores it at the guest's stop": true} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			must(t, errors.Join(unix.Setxattr(g.path, ownerAttribute, []byte("+0:+34"), 0), RecordSettings(t.Context(), g.h, "mover", g.uuid)))
			must(t, errors.Join(g.setAside(), os.Chown(g.own().Aside, 64055, 64055), unix.Setxattr(g.own().Aside, ownerAttribute, []byte("+64055:+64055"), 0)))
			f, err := os.Open(g.own().Aside)
			must(t, err)
			defer f.Close()
			if inUse {
				must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
			}
			must(t, g.giveBack())

			var st unix.Stat_t
			remembered := make([]byte, 6)
			_, err = unix.Getxattr(g.path, ownerAttribute, remembered)
			must(t, errors.Join(err, unix.Stat(g.path, &st)))
			if string(remembered) != "+0:+34" || (st.Gid == 34) == inUse || !strings.Contains(g.own().Settings, "<driver") {
				t.Errorf("got the owner %d:%d, %q for libvirt and the settings %q, want the owner's", st.Uid, st.Gid, remembered, g.own().Settings)
			}
		})
	}
}

// addDisk gives a guest that is off the disk vdb, on an overlay over its set-aside image.
func (g *returnedGuest) addDisk() Own {
	t, path := g.t, realTempDir(g.t)+"/data.img"
	o := Own{Target: "vdb", Path: path, Source: path, Name: path, Aside: writeImage(t, path+".hamgr-base"), IsAside: true, Format: "raw"}
	overlay := filepath.Join(filepath.Dir(g.note.Overlay), storage.OwnOverlayName("vdb"))
	writeQcow2(t, overlay, o.Aside)
	var err error
	o.ID, err = storageid.Identify(t.Context(), o.Aside)
	must(t, errors.Join(err, ownFile(g.host, g.note.UUID).Store(OwnRecord{Images: []Own{g.own, o}})))
	g.left().defineWith("</disk>", `</disk><disk type='file'><driver type='qcow2'/><source file='`+overlay+`'/><target dev='vdb'/>
		<backingStore type='file'><format type='raw'/><source file='`+o.Aside+`'/></backingStore></disk>`)
	return o
}

// warningFunc receives each line of a log.
type warningFunc func(line string)

func (f warningFunc) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

func onOwnWarning(h *virt.Host, f warningFunc) {
	h.Log = slog.New(slog.NewTextHandler(f, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// wantOwnWarning checks what do logs. An empty text means no warning.
func wantOwnWarning(t *testing.T, h *virt.Host, want string, do func()) {
	t.Helper()
	var got error
	onOwnWarning(h, func(line string) { got = errors.Join(got, errors.New(line)) })
	do()
	wantError(t, got, want)
}

// duringFailedLoan takes the name of the guest's image, and calls do in the middle of each loan.
func (g *returnedGuest) duringFailedLoan(do func()) {
	g.left().restoreBackup()
	onOwnWarning(g.host, func(string) { do() })
}

func (g *returnedGuest) editDefinition() {
	g.left().defineWith("</name>", "</name><title>edited</title>")
}

func TestLoanLeavesNothingBehind(t *testing.T) {
	g := offOnItsOverlay(t)
	before := g.left().own()
	wantOwnWarning(t, g.host, "", func() {
		defer g.lend().End(t.Context())
		g.lend().End(t.Context())
	})
	if after := g.left().own(); !reflect.DeepEqual(after, before) {
		t.Errorf("got %+v, want %+v, because disk_dir may be full", after, before)
	}
	if _, counted := loans.counts[g.own.Aside]; counted {
		t.Error("the image is still counted")
	}
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		if AwaitSetAside(t.Context(), g.own.Aside); time.Since(start) > 0 {
			t.Errorf("a reader has waited for %v", time.Since(start))
		}
	})
}

func TestWhenAnImageCountsAsLent(t *testing.T) {
	g := leftFile(t)
	must(t, os.Link(g.path, g.path+".linked"))
	for name, c := range map[string]struct {
		aside         string
		isAside, want bool
	}{
		"it has only the owner's name": {".missing", true, true},
		"it is not set aside":          {".missing", false, false},
		"it has both names":            {".linked", true, false},
		"its other name is unknown":    {"/below", true, false},
	} {
		o := g.own()
		if o.Aside, o.IsAside = g.path+c.aside, c.isAside; o.isLent(t.Context()) != c.want {
			t.Errorf("%s: want lent = %t", name, c.want)
		}
	}
}

func TestStalledNameMattersOnlyIfTheImageMayHaveIt(t *testing.T) {
	o := asideFile(t).own()
	synctest.Test(t, func(t *testing.T) {
		_, _ = storageid.Call(context.Background(), o.Name, func() (any, error) { return <-t.Context().Done(), nil })
		read := func() error { _, err := AtEitherName(t.Context(), o, os.ReadFile); return err }
		must(t, errors.Join(o.find(t.Context()).Err, read(), os.Remove(o.Aside)))
		wantError(t, o.find(t.Context()).Err, storageid.ErrStalled.Error())
		wantError(t, read(), storageid.ErrStalled.Error())
	})
}

func TestStartWithoutALoanDoesNotWaitForTheRecord(t *testing.T) {
	g := asideFile(t)
	wantOwnWarning(t, g.h, "", func() {
		must(t, editOwn(t.Context(), g.h, g.uuid, func(*ownEdit) error {
			for _, lend := range []func(context.Context, *virt.Host, string) (*Loan, error){LendFor, LendToResume} {
				_, err := lend(t.Context(), g.h, "undefined")
				wantError(t, err, virt.ErrNoDomain.Error())
				loan, err := lend(t.Context(), g.h, "mover")
				must(t, err)
				loan.End(t.Context())
			}
			takeBackNames(t.Context(), g.h, g.uuid)
			return nil
		}))
	})
}

func TestDefinitionIsEditedDuringALoan(t *testing.T) {
	bothWays(t, "the loan changes it too", func(t *testing.T, changes bool) {
		g := offOnItsOverlay(t)
		if changes {
			g.lend().End(t.Context())
		}
		g.duringFailedLoan(g.editDefinition)
		loan, err := LendFor(t.Context(), g.host, "mover")
		if err == nil {
			loan.End(t.Context())
		}
		if (err != nil) != changes || loans.add(g.own.Aside, 0) != 0 {
			t.Errorf("got %v and %d loans, want an error: %t, and no loan", err, loans.add(g.own.Aside, 0), changes)
		}
	})
}

func TestTakenNameAffectsOnlyItsOwnDisk(t *testing.T) {
	g := offOnItsOverlay(t)
	second := g.addDisk()
	g.lend().End(t.Context())
	must(t, os.WriteFile(second.Path, []byte("backup"), 0o600))
	g.left().tidy(true)
	g.wantBase(g.own.Path, second.Aside)

	wantOwnWarning(t, g.host, errNameTaken.Error(), func() { g.lend().End(t.Context()) })
	g.wantBase(g.own.Path, second.Aside)
	g.left().wantAside()
	g.left().wantData(second.Path, "backup")
	g.left().wantData(second.Aside, "data")

	_, tree, err := g.host.ReadDefinition(t.Context(), "mover")
	must(t, err)
	if !UseSetAsideNames(g.host, tree) || UseSetAsideNames(g.host, tree) || !strings.Contains(tree.String(), g.own.Aside) {
		t.Errorf("got %s, want the set-aside names, and only the first call to report a change", tree.String())
	}
}

func TestTakenNameChangesNoSavedOrUndefinedGuest(t *testing.T) {
	g := startOnLoan(t)
	g.left().restoreBackup()
	must(t, g.ManagedSave(0))
	defer func() { must(t, g.ManagedSaveRemove(0)) }()
	g.left().tidy(true)
	g.wantBase(g.own.Path) // LendToResume relies on it.

	away := g.left()
	away.uuid = "00000000-0000-0000-0000-000000000001"
	must(t, ownFile(g.host, away.uuid).Store(OwnRecord{Images: []Own{g.own}}))
	away.tidy(false)
}

func TestWhichRecordedImagesAreBases(t *testing.T) {
	g := offOnItsOverlay(t)
	_, tree, err := g.host.ReadDefinition(t.Context(), "mover")
	must(t, errors.Join(err, os.Remove(g.note.Overlay))) // One image of that name needs no header.
	for name, c := range map[string]struct {
		change func(*Own)
		want   int
	}{
		"it is set aside":   {func(*Own) {}, 1},
		"it is in use":      {func(o *Own) { o.IsAside = false }, 0},
		"it keeps its name": {func(o *Own) { o.Name = "" }, 0},
		"it is another one": {func(o *Own) { o.Aside += "-2" }, 0},
	} {
		g.changeOwn(func(o *Own) { *o = g.own; c.change(o) })
		if got := basesIn(g.host, tree); len(got) != c.want {
			t.Errorf("%s: got %+v, want %d", name, got, c.want)
		}
	}
}

func TestImageThatIsNoLongerSetAsideIsNotLent(t *testing.T) {
	e := ownEdit{Images: []Own{{Aside: "/a", IsAside: true}, {Aside: "/b"}}}
	wantError(t, e.withAside("/b", func(*Own) error { return nil }), "/b is no longer set aside")
}

func TestOnlyTheMergeOfItsDiskKeepsANameLent(t *testing.T) {
	g := offOnItsOverlay(t)
	other := mergeNote{UUID: g.note.UUID, Target: "vdb"}
	must(t, other.create(g.host))
	g.lend().End(t.Context())
	g.left().wantAside()

	makeUnreadable(t, g.note.file(g.host, stageStarted))
	g.lend().End(t.Context())
	g.left().wantFiles("mover.img")
}

func TestOnlyAFileNeedsARuleForItsSetAsideName(t *testing.T) {
	replaceForTest(t, &appArmorProfiles, t.TempDir())
	g := offOnItsOverlay(t)
	makeUnreadable(t, appArmorProfiles+"/libvirt-"+g.note.UUID)
	wantOwnWarning(t, g.host, "is a directory", func() { g.lend().End(t.Context()) })

	v, bin := g.left(), t.TempDir()
	must(t, os.WriteFile(bin+"/lvm", []byte("#!/bin/sh\nmv -T \"$2\" \"$3\"\n"), 0o700))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	v.changeOwn(func(o *Own) { o.Block = true })
	takeBackNames(t.Context(), g.host, v.uuid)
	v.wantFiles("mover.img.hamgr-base")
}

func TestMergeFindsTheImageWhereItsQEMUKnowsIt(t *testing.T) {
	g := asideFile(t)
	aside := g.own().Aside
	give := func(known string) error {
		return ownOverlay{overlay{target: "vda"}, known}.giveNameForMerge(t.Context(), g.h, g.uuid)
	}
	for _, known := range []string{g.path, g.path, aside, aside} {
		must(t, give(known))
		g.wantFiles(filepath.Base(known))
	}
	g.restoreBackup()
	wantError(t, give(aside), errNameTaken.Error())

	g.changeOwn(func(o *Own) { o.Name = "" })
	must(t, give("pool/volume"))
	g.wantData(aside, "data")
}

func TestViewOfAGuestWithoutOverlays(t *testing.T) {
	h := withoutLibvirt(t, recordHost(t))
	plain := domainFromXML(t, "<devices>"+fileDisk("vda", "/a")+"</devices>")
	if got, err := Resolved(t.Context(), h, plain); got != plain || err != nil {
		t.Errorf("got %p and %v, want the domain itself", got, err)
	}
	_, err := Resolved(t.Context(), h, domainFromXML(t, `<devices><disk type='volume'><source pool='p' volume='v'/></disk></devices>`))
	wantError(t, err, virt.ErrClosed.Error())
}
