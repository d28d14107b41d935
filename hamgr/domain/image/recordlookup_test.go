package image

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// afterRun returns the comparison for a guest that has run from an image, and is off now.
func afterRun(t *testing.T, diskDir, path string) comparison {
	t.Helper()
	c := comparison{running: onVDA(path), defined: onVDA(path), run: virt.Run{ID: "first"}, diskDir: diskDir}
	c.last.Generation = 4
	return comparison{record: c.evaluate(new(apiv1.GuestDisks)), defined: c.defined, diskDir: diskDir}
}

// unmount makes the record say that an image was on a file system of its own, whose mount point is now bare.
func unmount(c comparison, path string) {
	id := c.record.Identities[path]
	id.Mount, id.File = filepath.Dir(path), storageid.Node{Inode: id.File.Inode + 1}
	c.record.Identities[path] = id
}

func TestOnlyADeletedImageYieldsToAnother(t *testing.T) {
	type scene struct {
		comparison
		newest, other string
	}
	for name, c := range map[string]struct {
		change         func(*testing.T, *scene)
		accepted, gone bool
	}{
		"deleted": {accepted: true, change: func(t *testing.T, s *scene) { must(t, os.Remove(s.newest)) }},
		"both deleted": {gone: true, change: func(t *testing.T, s *scene) {
			must(t, os.Remove(s.newest))
			must(t, os.Remove(s.other))
		}},
		"never identified": {change: func(t *testing.T, s *scene) {
			must(t, os.Remove(s.newest))
			s.record.Identities = nil
		}},
		"not mounted": {change: func(t *testing.T, s *scene) {
			must(t, os.Remove(s.newest))
			unmount(s.comparison, s.newest)
		}},
		"an older namesake below the mount point": {change: func(t *testing.T, s *scene) {
			must(t, os.Chtimes(s.newest, time.Time{}, time.Unix(1, 0)))
			unmount(s.comparison, s.newest)
		}},
		"its directory is missing": {change: func(t *testing.T, s *scene) { must(t, os.RemoveAll(filepath.Dir(s.newest))) }},
		"its directory was renamed": {accepted: true, change: func(t *testing.T, s *scene) {
			dir := filepath.Dir(s.newest)
			must(t, os.Rename(dir, dir+"2"))
			s.other = dir + "2/a.raw"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := scene{other: newFile(t, t.TempDir()+"/original.raw"), newest: newFile(t, t.TempDir()+"/vms/a.raw")}
			s.comparison = afterRun(t, t.TempDir(), s.newest)
			c.change(t, &s)
			s.defined = onVDA(s.other)

			var report apiv1.GuestDisks
			updated := s.evaluate(&report)
			d := report.Disks[0]
			if accepted := updated.Disks["vda"].Path == s.other; accepted != c.accepted || accepted != (report.Problem() == "") {
				t.Errorf("got %+v, want the other image accepted: %v", d, c.accepted)
			}
			if wantError := !c.accepted && !c.gone; d.Gone != c.gone || (d.Error != "") != wantError {
				t.Errorf("got %+v, want gone: %v, and an error: %v", d, c.gone, wantError)
			}
			if !c.accepted && updated.Identities[s.newest] != s.record.Identities[s.newest] {
				t.Errorf("got the identities %+v, want %+v", updated.Identities, s.record.Identities)
			}
		})
	}
}

func TestCopyInAnUnmountedPoolYieldsToNoLocalImage(t *testing.T) {
	diskDir, original := t.TempDir(), newFile(t, t.TempDir()+"/original.raw")
	data, link := newFile(t, t.TempDir()+"/g1.hamgr/vda.X.raw"), diskDir+"/g1.u/3/vda.raw"
	must(t, os.MkdirAll(filepath.Dir(link), 0o700))
	must(t, os.Symlink(data, link))
	c := afterRun(t, diskDir, link)
	c.defined = onVDA(original)

	must(t, os.Remove(data))
	if got := c.evaluate(new(apiv1.GuestDisks)).Disks["vda"].Path; got != link {
		t.Errorf("got %s while the link remains, want %s", got, link)
	}
	must(t, os.Remove(link))
	if got := c.evaluate(new(apiv1.GuestDisks)).Disks["vda"].Path; got != original {
		t.Errorf("got %s after the copy's deletion, want %s", got, original)
	}
}

func TestStartFromAnotherFileSystemKeepsTheCopies(t *testing.T) {
	for _, unmounted := range []bool{false, true} {
		path := newFile(t, t.TempDir()+"/a.raw")
		c := afterRun(t, t.TempDir(), path)
		want := c.record.Identities[path]
		if unmounted {
			unmount(c, path)
		}
		c.running, c.run.ID = c.defined, "second"

		var report apiv1.GuestDisks
		got := c.evaluate(&report)
		if got.Replaced != unmounted || got.Identities[path] != want || report.Disks[0].Error != "" {
			t.Errorf("unmounted: %v: got %+v and %+v, want the identity %+v", unmounted, got, report, want)
		}
	}
}

func TestImageThatCannotBeExaminedIsUnreachable(t *testing.T) {
	path := newFile(t, t.TempDir()+"/a.raw")
	c := afterRun(t, t.TempDir(), path)
	must(t, os.Remove(path))
	must(t, os.Symlink(path, path))

	_, got := c.examine(path)
	if _, want := os.Stat(path); got.State != storageid.Unreachable || got.Err.Error() != want.Error() {
		t.Errorf("got %+v, want an unreachable image with the error %v", got, want)
	}
}

func TestEachRunIdentifiesItsImagesOnce(t *testing.T) {
	path := newFile(t, t.TempDir()+"/a.raw")
	c := afterRun(t, t.TempDir(), path)
	old := c.record.Identities[path]
	must(t, os.Rename(newFile(t, path+".new"), path))
	replaced, err := storageid.Identify(t.Context(), path)
	must(t, err)

	wantID := func(run string, want storageid.ID) {
		t.Helper()
		if got := c.identitiesFor(diskRecord{Disks: onVDA(path), Run: run})[path]; got != want {
			t.Errorf("the %s run: got %+v, want %+v", run, got, want)
		}
	}
	wantID("first", old)
	wantID("second", replaced)
	must(t, os.Remove(path))
	wantID("second", old)

	c.record.Identities = nil
	if got := c.identitiesFor(diskRecord{Disks: onVDA(path), Run: "first"}); got != nil {
		t.Errorf("got %#v for a missing image, want nil", got)
	}
	must(t, os.WriteFile(path, nil, 0o600))
	if got := c.identitiesFor(diskRecord{Disks: onVDA(path), Run: "first"}); len(got) != 1 {
		t.Errorf("got %+v for an image that has returned, want its identity", got)
	}
}

func TestNamesakeOnAnotherFileSystemIsUnreachable(t *testing.T) {
	path := newFile(t, t.TempDir()+"/a.raw")
	c := afterRun(t, t.TempDir(), path)
	id := c.record.Identities[path]
	id.File.Inode++
	id.FileSystem.Inode++
	c.record.Identities[path] = id

	if _, got := c.examine(path); !errors.Is(got.Err, storageid.ErrOtherFileSystem) {
		t.Errorf("got %+v, want the error %v", got, storageid.ErrOtherFileSystem)
	}
}

func TestImageThatIsMissingFromAnotherFileSystemIsUnreachable(t *testing.T) {
	path := newFile(t, t.TempDir()+"/a.raw")
	c := afterRun(t, t.TempDir(), path)
	id := c.record.Identities[path]
	id.FileSystem.Inode++
	c.record.Identities[path] = id
	must(t, os.Remove(path))

	if _, got := c.examine(path); got.State != storageid.Unreachable {
		t.Errorf("got %+v, want an unreachable image", got)
	}
}
