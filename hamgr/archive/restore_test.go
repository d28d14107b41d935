package archive

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/test/check"
)

func TestRestoreCanBeRepeated(t *testing.T) {
	g, to := newGuest(), t.TempDir()
	c := chainOf(t, g.night(t, t.TempDir(), 4))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.ExtractFor(ctx, "web 1", asuser.Self, to, nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want an interruption", err)
	}

	wantEntries(t, to, 0)
	killed := filepath.Join(to, c.Name()+partialInfix+"vda.qcow2")
	check.Must(t, os.WriteFile(killed, []byte("left by a killed restore"), 0o600))
	first, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	check.Must(t, err)
	check.Must(t, os.WriteFile(first["vda"], []byte("the guest's only disk"), 0o600))
	second, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	check.Must(t, err)
	if got, _ := os.ReadFile(first["vda"]); string(got) != "the guest's only disk" {
		t.Errorf("got %.30q in the first image, want it unchanged", got)
	}
	if !bytes.Equal(contentOf(t, second["vda"]), g.disks[0]) {
		t.Error("the second image differs from the guest's disk")
	}
	if base := filepath.Join(to, c.Name()); first["vda"] != base+"-vda.qcow2" || second["vda"] != base+".2-vda.qcow2" {
		t.Errorf("got %v and %v, want a counter only in the second name", first, second)
	}
	wantEntries(t, to, 2)
}

func TestRestoreCreatesItsDirectory(t *testing.T) {
	to := filepath.Join(t.TempDir(), "pool", "restored")
	_, err := chainOf(t, newGuest().night(t, t.TempDir(), 4)).ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	check.Must(t, err)
	wantEntries(t, to, 1)
}

func TestRemoveImagesContinuesAfterAnError(t *testing.T) {
	dir := t.TempDir()
	images := map[string]string{"vda": dir + "/missing", "vdb": dir + "/image"}
	check.Must(t, os.WriteFile(images["vdb"], nil, 0o600))
	if err := RemoveImages(images); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want the error of the missing image", err)
	}
	wantEntries(t, dir, 0)
}

func TestRestoreUnderAnotherName(t *testing.T) {
	b, to := newGuest().night(t, t.TempDir(), 4), t.TempDir()
	partial := func(guest string) string {
		return filepath.Join(to, baseName(guest, b.Time.AddDate(0, 0, -1))+partialInfix+"vda"+imageSuffix)
	}
	check.Must(t, errors.Join(os.WriteFile(partial("clone"), nil, 0o600), os.WriteFile(partial(b.Domain), nil, 0o600)))
	images, err := chainOf(t, b).ExtractFor(t.Context(), "clone", asuser.Self, to, nil, nil)
	check.Must(t, err)
	if !strings.HasPrefix(images["vda"], to+"/clone-") || mayExist(partial("clone")) || !mayExist(partial(b.Domain)) {
		t.Errorf("got %v, want images with the new name, and only its partial image to be removed", images)
	}
}

func TestRestoreInSeveralPlacesAndFormats(t *testing.T) {
	g := newGuest()
	g.disks = append(g.disks, bytes.Repeat([]byte{7}, blockSize))
	b, usual, other := g.night(t, t.TempDir(), 4, 8), t.TempDir(), t.TempDir()
	check.Must(t, os.WriteFile(filepath.Join(usual, b.Name()+partialInfix+"vdc.qcow2"), nil, 0o600))
	outputs := map[string]Output{"vda": {Dir: other, Raw: true}}
	images, err := chainOf(t, b).ExtractFor(t.Context(), "web 1", asuser.Self, usual, outputs, nil)
	check.Must(t, err)
	raw, err := os.ReadFile(images["vda"])
	check.Must(t, err)
	if !bytes.Equal(raw, g.disks[0]) || !bytes.Equal(contentOf(t, images["vdb"]), g.disks[1]) {
		t.Errorf("got other data in %v than the guest's", images)
	}
	wantEntries(t, usual, 1)
	wantEntries(t, other, 1)
	if images["vda"] != filepath.Join(other, b.Name()+"-vda.raw") {
		t.Errorf("got %v, want the extension of a raw image", images)
	}
}

// descriptorsIn returns the descriptors of this process for files in dir.
func descriptorsIn(dir string) (found []int) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if path, _ := os.Readlink(link); filepath.Dir(path) == dir {
			fd, _ := strconv.Atoi(filepath.Base(link))
			found = append(found, fd)
		}
	}
	return found
}

func TestRestoreWhileItsImagesAreDisturbed(t *testing.T) {
	g := newGuest()
	g.disks = append(g.disks, bytes.Repeat([]byte{7}, blockSize))
	c := chainOf(t, g.night(t, t.TempDir(), 4))
	for name, test := range map[string]struct {
		disturb func(dir string)
		images  int
		err     error
	}{
		"another restore cleans up": {func(dir string) { removePartialImages(dir, "web 1") }, 2, nil},
		"locks have no effect": {func(dir string) {
			for _, fd := range descriptorsIn(dir) {
				unix.Flock(fd, unix.LOCK_UN)
			}
		}, 2, nil},
		"the last image is deleted": {
			func(dir string) { os.Remove(filepath.Join(dir, c.Name()+partialInfix+"vdb.qcow2")) }, 0, os.ErrNotExist,
		},
	} {
		dir := t.TempDir()
		images, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, dir, nil, func(_, _ uint64) { test.disturb(dir) })
		if open := descriptorsIn(dir); !errors.Is(err, test.err) || len(images) != test.images || len(open) > 0 {
			t.Errorf("%s: got %v, %v and %d open files, want %d images and %v", name, images, err, len(open), test.images, test.err)
		}
		wantEntries(t, dir, test.images)
	}
}

func TestRestoreToAReadOnlyFileSystem(t *testing.T) {
	dir, c := smallFileSystem(t, "1m"), chainOf(t, newGuest().night(t, t.TempDir(), 4))
	check.Must(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	for _, to := range []Output{{Dir: dir}, {Dir: dir, Raw: true}, {Dir: dir + "/new"}} {
		if _, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, "", map[string]Output{"vda": to}, nil); !errors.Is(err, unix.EROFS) {
			t.Errorf("%+v: got %v, want EROFS", to, err)
		}
	}
}

func TestRestoreMarksADamagedBackup(t *testing.T) {
	g, to := newGuest(), t.TempDir()
	b := g.night(t, t.TempDir(), 4)
	data, err := os.ReadFile(b.path("vda.qcow2"))
	check.Must(t, err)
	data[bytes.Index(data, g.disks[0][4*blockSize:5*blockSize])+blockSize/2]++
	check.Must(t, os.WriteFile(b.path("vda.qcow2"), data, 0o600))

	_, err = chainOf(t, b).ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	if !errors.Is(err, ErrDamaged) || !exists(b.path(damagedFile)) {
		t.Errorf("got %v, want ErrDamaged and a marker", err)
	}
	wantEntries(t, to, 0)
}

// A directory that can be changed but not opened cannot be flushed.
func TestRestoredImageNeedsADurableName(t *testing.T) {
	check.NeedRoot(t)
	dir, nobody := t.TempDir(), asuser.User{UID: 65534, GID: 65534}
	e := &extraction{Dir: dir, disk: Disk{Target: "vda"}, creator: nobody, base: dir + "/web"}
	check.Must(t, errors.Join(os.WriteFile(e.temporary(), nil, 0o600), os.Chmod(filepath.Dir(dir), 0o711), os.Chmod(dir, 0o333)))
	if _, err := nameImages([]*extraction{e}); !errors.Is(err, os.ErrPermission) {
		t.Errorf("got %v, want the failure of the flush", err)
	}
	wantEntries(t, dir, 0)
}

func TestImageThatCannotBeCreatedIsClosed(t *testing.T) {
	dir := t.TempDir()
	if _, err := createRawImage(dir+"/raw", 1<<63); !errors.Is(err, unix.EINVAL) {
		t.Errorf("got %v, want EINVAL for the size", err)
	}
	wantEntries(t, dir, 0)
	_, err := createImage(dir+"/qcow2", blockSize, strings.Repeat("a", unix.PathMax))
	wantError(t, "a long name", err, "backing image")
	if open := descriptorsIn(dir); len(open) > 0 {
		t.Errorf("got %d open files, want none", len(open))
	}
}
