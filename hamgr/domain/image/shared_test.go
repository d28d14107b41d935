package image

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestSharedStorageUnderAnotherName(t *testing.T) {
	top := t.TempDir()
	in := func(name string) string { return filepath.Join(top, name) }
	err := errors.Join(
		os.Mkdir(in("share"), 0o700), os.Mkdir(in("share2"), 0o700), os.Mkdir(in("vg"), 0o700),
		os.WriteFile(in("share/a"), nil, 0o600), os.WriteFile(in("share2/a"), nil, 0o600),
		os.Symlink(in("share"), in("vms")), os.Symlink(in("share/a"), in("image")), os.Symlink("/dev/null", in("vg/lv")),
	)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name, entry, path string
		shared            bool
	}{
		{"the guest uses a link to the directory", in("share"), in("vms/a"), true},
		{"the guest uses a link to the image", in("share"), in("image"), true},
		{"the configuration uses a link", in("vms"), in("share/a"), true},
		{"a device under another name", in("vg/lv"), "/dev/null", true},
		{"a directory of links to devices", in("vg"), "/dev/null", true},
		{"another device", in("vg"), "/dev/zero", false},
		{"a directory with a similar name", in("share"), in("share2/a"), false},
		{"an entry that does not exist", in("missing"), in("share/a"), false},
	} {
		want := ""
		if c.shared {
			want = c.entry
		}
		h := &virt.Host{Images: virt.Images{Shared: []string{c.entry}}}
		if got, err := SharedOn(t.Context(), h, c.path); got != want || err != nil {
			t.Errorf("%s: got %q and error %v, want %q", c.name, got, err, want)
		}
	}
}

func TestSharedStorageOfImagesThatCannotBeExamined(t *testing.T) {
	dir := t.TempDir()
	h := &virt.Host{Images: virt.Images{Shared: []string{dir + "/share/"}}}
	for _, c := range []struct {
		path, want string
		err        error
	}{
		{"pool/volume", "", nil},
		{dir + "/share/missing", dir + "/share", nil},
		{dir + "/missing", "", fs.ErrNotExist},
	} {
		if got, err := SharedOn(t.Context(), h, c.path); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q and %v, want %q and %v", c.path, got, err, c.want, c.err)
		}
	}
}

func TestOnlyRegularFilesGetAnInode(t *testing.T) {
	file := writeImage(t, t.TempDir()+"/a.raw")
	var stat syscall.Stat_t
	must(t, syscall.Stat(file, &stat))
	for _, c := range []struct {
		path string
		want uint64
		err  error
	}{
		{file, stat.Ino, nil},
		{"/dev/null", 0, nil},
		{"rbd://m/vms/a", 0, nil},
		{file + ".missing", 0, fs.ErrNotExist},
	} {
		image := Image{Path: c.path}
		if err := FillInode(t.Context(), &image); image.Inode != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %d and %v, want %d and %v", c.path, image.Inode, err, c.want, c.err)
		}
	}
}
