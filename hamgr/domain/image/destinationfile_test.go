package image

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestNewFileOnAShareWithRootSquash(t *testing.T) {
	squash.Run(t, func(share string) {
		h := moveHost(t)
		label := fmt.Sprintf("+%d:+%d", squash.QEMU.UID, squash.QEMU.GID)
		guest := domainFromXML(t, `<seclabel type='dynamic' model='dac'><label>`+label+`</label></seclabel>`)
		create := func(dir string) newImage {
			_, err := findDestination(t.Context(), h, "g1", apiv1.DiskMoveRequest{Dir: dir})
			must(t, err)
			image, err := fileStore{h}.create(t.Context(), apiv1.MovedDisk{To: dir + "/vda.raw"}, guest)
			must(t, err)
			return image
		}

		for _, dir := range []string{share, squash.Directory(t, share+"/readable", 0o755)} {
			id := create(dir).id
			if got := asuser.OwnerOf(id.Name); got != squash.QEMU || !id.Distinct() {
				t.Errorf("got %+v with the owner %v, want a file of %v", id, got, squash.QEMU)
			}
			must(t, h.ChownToQEMU(t.Context(), guest, []string{id.Name}))
			must(t, fileStore{h}.remove(t.Context(), id))
		}

		private := squash.Directory(t, share+"/private", 0o700)
		if image := create(private); image.id.Distinct() || lookFor(SourceID(image.source)) == nil {
			t.Errorf("got %+v in a private directory, want the file left to libvirt", image.id)
		}
	})
}

func TestNewFileBelongsToQEMUExceptInAStickyDirectory(t *testing.T) {
	check.NeedRoot(t)
	for mode, want := range map[os.FileMode]asuser.User{0o777: squash.QEMU, 0o777 | os.ModeSticky: asuser.Self} {
		dir := t.TempDir()
		must(t, os.Chmod(dir, mode))
		must(t, reserveFile(dir+"/vda.raw", squash.QEMU))
		if got := asuser.OwnerOf(dir + "/vda.raw"); got != want {
			t.Errorf("%v: got the owner %v, want %v", mode, got, want)
		}
	}
}

func TestFileIsNotReservedTwiceOrInAMissingDirectory(t *testing.T) {
	dir := t.TempDir()
	must(t, reserveFile(dir+"/vda.raw", asuser.Self))
	wantError(t, reserveFile(dir+"/vda.raw", asuser.Self), "repeat the command")

	err := reserveFile(dir+"/missing/vda.raw", asuser.Self)
	if want := "open " + dir + "/missing/vda.raw: no such file or directory"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestNoFileIsCreatedForAnUnknownUser(t *testing.T) {
	guest := domainFromXML(t, `<seclabel type='dynamic' model='dac'><label>no-group</label></seclabel>`)
	path := t.TempDir() + "/vda.raw"
	_, err := fileStore{moveHost(t)}.create(t.Context(), apiv1.MovedDisk{To: path}, guest)
	wantError(t, err, "QEMU runs as")
	wantError(t, lookFor(path), "no such file")
}

func TestReservedFileIsClosed(t *testing.T) {
	path := realTempDir(t) + "/vda.raw"
	must(t, reserveFile(path, asuser.Self))

	descriptors, err := filepath.Glob("/proc/self/fd/*")
	must(t, err)
	for _, fd := range descriptors {
		if target, _ := os.Readlink(fd); target == path {
			t.Errorf("got %s open as %s, want it closed", path, fd)
		}
	}
}

func TestFileThatIsNotDurableIsNotReserved(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		dir := realTempDir(t)
		calls.failing(t, inject.Call{Name: "flush", Path: dir}, func() {
			wantError(t, reserveFile(dir+"/vda.raw", asuser.Self), "input/output error")
		})
		wantError(t, lookFor(dir+"/vda.raw"), "no such file")
	})
}
