package image

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

func TestNameToChangeOfAnImage(t *testing.T) {
	dir := realTempDir(t)
	t.Chdir(dir)
	must(t, errors.Join(os.Symlink(writeImage(t, dir+"/real/web"), dir+"/link"), os.Symlink("real", dir+"/alias")))
	for path, want := range map[string]string{
		dir + "/link":      dir + "/real/web",
		dir + "/alias/web": dir + "/alias/web",
		"real/web":         "", // Such a name is that of a volume.
	} {
		if got, err := nameToChange(t.Context(), path); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", path, got, err, want)
		}
	}
	_, err := nameToChange(t.Context(), dir+"/missing")
	wantError(t, err, "no such file")
}

func TestChainOfLinks(t *testing.T) {
	dir := t.TempDir()
	must(t, errors.Join(os.Symlink("b", dir+"/a"), os.Symlink(dir+"/c", dir+"/b"), os.Symlink("loop", dir+"/loop")))
	if got, want := linkChain(dir+"/a"), []string{dir + "/a", dir + "/b", dir + "/c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := linkChain(dir + "/loop"); len(got) != maxLinks {
		t.Errorf("got %d names for a loop, want %d", len(got), maxLinks)
	}
}

func TestSetAsideNames(t *testing.T) {
	long := strings.Repeat("v", 120)
	for _, c := range []struct {
		o    Own
		n    int
		want string
	}{
		{Own{Name: "/vms/web.img"}, 1, "/vms/web.img.hamgr-base"},
		{Own{Name: "/vms/" + long}, 2, "/vms/" + long + ".hamgr-base-2"},
		{Own{Name: "/dev/vg/web", Block: true}, 3, "/dev/vg/web-hamgr-base-3"},
		{Own{Name: "/dev/vg/" + long, Block: true}, 1, "/dev/vg/" + long[:108] + "-hamgr-base"},
	} {
		if got := c.o.asideName(c.n); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestOnlyTheLinkOfHamgrIsTranslated(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	must(t, errors.Join(os.Symlink("web", "link"), os.Symlink("web", "web.hamgr-base"), os.Symlink("a/web", "far.hamgr-base")))
	newFile(t, "file.hamgr-base")
	for _, path := range []string{
		dir + "/link", dir + "/far.hamgr-base", dir + "/file.hamgr-base", dir + "/missing.hamgr-base", "web.hamgr-base",
	} {
		if got := ownersName(path); got != path {
			t.Errorf("got %s, want %s", got, path)
		}
	}

	link := dir + "/web.hamgr-base"
	d := domainFromXML(t, "<devices>"+fileDisk("vda", link)+"</devices>")
	if got := writableImages(d)["vda"].Path; got != dir+"/web" {
		t.Errorf("got %s for %s, want the owner's name", got, link)
	}
}

func TestLinksOfTheOwnerAreLeftAlone(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Symlink("theirs", dir+"/link"))
	for path, want := range map[string]dirEntry{dir + "/link": {true, "theirs"}, newFile(t, dir+"/file"): {exists: true}} {
		must(t, errors.Join(removeLink(t.Context(), "ours", path), linkIfFree(t.Context(), "ours", path)))
		if got, err := lookAt(t.Context(), path); got != want || err != nil {
			t.Errorf("%s: got %+v and %v, want %+v", path, got, err, want)
		}
	}
	wantError(t, removeLink(t.Context(), "ours", dir+"/file/below"), "not a directory")
	wantError(t, linkIfFree(t.Context(), "ours", dir+"/file/below"), "not a directory")
}

func TestWriteProtectionNeedsADevice(t *testing.T) {
	path := writeImage(t, t.TempDir()+"/file")
	for _, readOnly := range []bool{true, false} {
		wantError(t, new(Own).setReadOnly(t.Context(), path, readOnly), "change the write protection of "+path)
	}
	wantError(t, new(Own).setReadOnly(t.Context(), path+".missing", true), "no such file")
	wantError(t, checkUnlocked(t.Context(), path+".missing"), "no such file")
}

func TestWriteProtectionOfADeviceIsVerified(t *testing.T) {
	device, _ := ownDevice(t)
	must(t, errors.Join(checkUnclaimed(t.Context(), device), checkUnclaimed(t.Context(), device)))
	for _, c := range []struct {
		readOnly bool
		unfit    string
	}{{true, "an earlier reason"}, {false, ""}} {
		o := Own{Unfit: c.unfit}
		if err := o.setReadOnly(t.Context(), device, c.readOnly); o.Unfit != c.unfit || err != nil {
			t.Errorf("%+v: got %q and %v", c, o.Unfit, err)
		}
	}

	sys := t.TempDir()
	must(t, os.WriteFile(sys+"/ro", []byte("1\n"), 0o600))
	replaceForTest(t, &sysDirOf, func(string) (string, error) { return sys, nil })
	wantError(t, new(Own).setReadOnly(t.Context(), device, false), "is still read-only")

	sysDirOf = func(string) (string, error) { return "", errStepFailed }
	wantError(t, new(Own).setReadOnly(t.Context(), device, false), errStepFailed.Error())
	_, err := nameToChange(t.Context(), device)
	wantError(t, err, errStepFailed.Error())
}

func TestWaitForAQEMUThatIsExiting(t *testing.T) {
	path := writeImage(t, t.TempDir()+"/web")
	bothWays(t, "it exits", func(t *testing.T, exits bool) {
		queries := 0
		replaceForTest(t, &queryLock, func(_ *os.File, lock *unix.Flock_t) error {
			if queries++; exits && queries > 1 {
				lock.Type = unix.F_UNLCK
			}
			return nil
		})
		synctest.Test(t, func(t *testing.T) {
			if err := awaitUnlocked(t.Context(), path); (err == nil) != exits || exits && queries != 2 {
				t.Errorf("got %v after %d queries", err, queries)
			}
		})
	})
}
