package image

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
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
