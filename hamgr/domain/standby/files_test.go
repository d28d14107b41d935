package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

var qemuUser = asuser.User{UID: 64055, GID: 64056}

// unprivilegedXML returns the definition of a guest whose QEMU runs as qemuUser.
func unprivilegedXML(elements string) string {
	return fmt.Sprintf("<domain><name>g1</name><seclabel model='dac'><label>+%d:+%d</label></seclabel>%s</domain>",
		qemuUser.UID, qemuUser.GID, elements)
}

// pooledImage changes to a directory in which copy/vda.raw links to an image in the pool behind the link "pool".
func pooledImage(t *testing.T) image.Image {
	check.NeedRoot(t)
	top := t.TempDir()
	t.Chdir(top)
	must(t, errors.Join(os.Chmod(filepath.Dir(top), 0o711), os.MkdirAll("volume/g1"+storage.PoolSuffix, 0o711), os.Symlink("volume", "pool"),
		os.Mkdir("copy", 0o711), os.WriteFile(pooledData, nil, 0o600), os.Symlink(top+"/"+pooledData, "copy/vda.raw")))
	return image.Image{Path: top + "/copy/vda.raw", Format: "raw"}
}

const pooledData = "pool/g1" + storage.PoolSuffix + "/vda.raw"

// lockByte locks a byte of a file as QEMU does, until the test ends.
func lockByte(t *testing.T, path string, at int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	t.Cleanup(func() { f.Close() })
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: at, Len: 1})
}

func TestFileObstacles(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T) error
		want   string
	}{
		"nothing":           {func(*testing.T) error { return nil }, ""},
		"a read-only image": {func(*testing.T) error { return os.Chmod(pooledData, 0o400) }, ""},
		"a pool of QEMU's group": {func(*testing.T) error {
			return errors.Join(os.Chmod("volume", 0o750), os.Chown("volume", 0, qemuUser.GID))
		}, ""},
		"a reader":          {func(t *testing.T) error { return lockByte(t, pooledData, 100) }, ""},
		"a writer":          {func(t *testing.T) error { return lockByte(t, pooledData, 101) }, "has locked"},
		"a copy is made":    {func(t *testing.T) error { return lockByte(t, pooledData, 201) }, "has locked"},
		"a closed pool":     {func(*testing.T) error { return os.Chmod("volume", 0o700) }, "/volume: permission denied"},
		"a closed disk_dir": {func(*testing.T) error { return os.Chmod("copy", 0o700) }, "/copy: permission denied"},
		"a stranger's link": {func(*testing.T) error { return os.Lchown("pool", 65534, 65534) }, "planted"},
		"a read-only mount": {func(t *testing.T) error {
			t.Cleanup(func() { must(t, unix.Unmount("volume", 0)) })
			return errors.Join(unix.Mount("volume", "volume", "", unix.MS_BIND, ""),
				unix.Mount("", "volume", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
		}, "read-only file system"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := Spec{XML: unprivilegedXML(""), Disks: map[string]image.Image{"vda": pooledImage(t)}}
			var before, after unix.Stat_t
			must(t, errors.Join(c.change(t), unix.Stat(pooledData, &before)))
			why, err := FileObstacle(t.Context(), testHost(t), spec)
			if err != nil || (why == "") != (c.want == "") || !strings.Contains(why, c.want) {
				t.Errorf("got %q (%v), want %q", why, err, c.want)
			}
			if must(t, unix.Stat(pooledData, &after)); after != before {
				t.Errorf("the image has changed from %+v to %+v", before, after)
			}
		})
	}
}

func TestFileObstacleIsUnknownWithoutLibvirt(t *testing.T) {
	h, spec := testHost(t), Spec{XML: unprivilegedXML(""), Disks: map[string]image.Image{"vda": {Path: "/missing"}}}
	must(t, h.Close())
	if why, err := FileObstacle(t.Context(), h, spec); why != "" || err == nil {
		t.Errorf("got %q (%v), want only an error", why, err)
	}
}

func TestStandbyNeedsItsVariablesButNotTheirLock(t *testing.T) {
	path := t.TempDir() + "/VARS.fd"
	def := &libvirtxml.Domain{OS: &libvirtxml.DomainOS{NVRam: &libvirtxml.DomainNVRam{NVRam: path}}}
	s := &Standby{files: guestFiles{}.withVariables(def)}
	if why, err := s.FileObstacle(t.Context()); !strings.Contains(why, path) || err != nil {
		t.Errorf("got %q (%v), want the missing file", why, err)
	}
	must(t, errors.Join(os.WriteFile(path, nil, 0o600), lockByte(t, path, writesByte)))
	if why, err := s.FileObstacle(t.Context()); why != "" || err != nil || !s.files.areRaw() {
		t.Errorf("got %q (%v) for %+v, want no obstacle in a raw file", why, err, s.files)
	}
}

func TestTrialChecksWhereTheFirmwareStateGoes(t *testing.T) {
	for name, c := range map[string]struct {
		change func() error
		want   string
	}{
		"nothing":            {func() error { return nil }, ""},
		"a closed directory": {func() error { return os.Chmod("volume", 0o700) }, "cannot traverse"},
		"a stranger's link":  {func() error { return os.Lchown("pool", 65534, 65534) }, "planted"},
		"a read-only mount":  {func() error { return unix.Mount("tmpfs", "volume", "tmpfs", unix.MS_RDONLY, "") }, "read-only"},
	} {
		t.Run(name, func(t *testing.T) {
			top := filepath.Dir(filepath.Dir(pooledImage(t).Path))
			t.Cleanup(func() { _ = unix.Unmount("volume", 0) })
			text := unprivilegedXML("<os><nvram>" + top + "/pool/new/VARS.fd</nvram></os>")
			def, err := guestxml.Parse(text)
			must(t, errors.Join(err, c.change()))
			if c.want == "" {
				must(t, checkFirmwarePaths(t.Context(), testHost(t), def))
			} else if err := TryBoot(t.Context(), testHost(t), Spec{XML: text}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestGuestWithoutFirmwareStateNeedsNoPlaceForIt(t *testing.T) {
	pooledImage(t)
	def, err := guestxml.Parse(unprivilegedXML(""))
	must(t, errors.Join(err, os.Chmod(".", 0o700)))
	must(t, checkFirmwarePaths(t.Context(), testHost(t), def))
}

func TestActivateGivesTheImagesBackToQEMU(t *testing.T) {
	disk := pooledImage(t)
	conn, theirs, err := qmp.SocketPair()
	must(t, err)
	defer theirs.Close()
	s := &Standby{stream: &stream{conn: conn}, files: guestFiles{owner: qemuUser, images: []image.Image{disk}}}
	owned := false
	err = s.Activate(t.Context(), func(io.Writer) error {
		owned = qemuUser.Owns(disk.Path)
		return io.EOF
	})
	if !errors.Is(err, io.EOF) || !owned {
		t.Errorf("got %v and an image of QEMU's: %t, want that before the state is written", err, owned)
	}
}

func TestOnlyAGuestThatHasNeverRunFailsToResume(t *testing.T) {
	refusal := errors.New("Failed to get write lock")
	for name, c := range map[string]struct {
		status      string
		query, cont error
		fails       bool
	}{
		"it runs":                 {status: "running"},
		"it has had an I/O error": {status: "io-error"},
		"there is no answer":      {query: qmptest.ErrHangup},
		"it still waits":          {status: "inmigrate", fails: true},
		"it stays paused":         {status: "paused", cont: refusal, fails: true},
		"a second attempt works":  {status: "paused"},
		"that one has no answer":  {status: "paused", cont: qmptest.ErrHangup},
	} {
		var commands []string
		err := confirmResumed(t.Context(), qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
			if commands = append(commands, command); command == "cont" {
				return nil, c.cont
			}
			return map[string]string{"status": c.status}, c.query
		})))
		if errors.Is(err, errNotResumed) != c.fails || slices.Contains(commands, "cont") != (c.status == "paused") {
			t.Errorf("%s: got %v after %q, want a failure: %t", name, err, commands, c.fails)
		}
	}
}

func TestNewLocksShowThatTheGuestHasResumed(t *testing.T) {
	for name, c := range map[string]struct {
		format       string
		before, then []int // the images that are locked
		want         bool
	}{
		"QEMU locks all":          {"raw", nil, []int{0, 1}, true},
		"it locks only one":       {"raw", nil, []int{0}, false},
		"another program has one": {"raw", []int{1}, []int{0}, false},
		"they are overlays":       {"qcow2", nil, []int{0, 1}, false},
	} {
		var files guestFiles
		for range 2 {
			path := t.TempDir() + "/image"
			must(t, os.WriteFile(path, nil, 0o600))
			files.images = append(files.images, image.Image{Path: path, Format: c.format})
		}
		lock := func(images []int) {
			for _, i := range images {
				must(t, lockByte(t, files.images[i].Path, writesByte))
			}
		}
		lock(c.before)
		taken := files.watchLocks(t.Context())
		if lock(c.then); taken() != c.want {
			t.Errorf("%s: got %t, want %t", name, !c.want, c.want)
		}
	}
	if (guestFiles{images: []image.Image{{Path: "/missing", Format: "raw"}}}).watchLocks(t.Context())() {
		t.Error("a file that cannot be opened counts as locked")
	}
}

func TestFailoverDoesNotWaitForAStalledCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stalled := func() bool {
			<-t.Context().Done()
			return true
		}
		if unlessStalled(t.Context(), stalled) {
			t.Error("a check that has not returned counts as passed")
		}
	})
}

func TestLibvirtIsAskedOnlyAboutAGuestWithFiles(t *testing.T) {
	h := testHost(t)
	must(t, h.Close())
	for elements, asks := range map[string]bool{"": false, "<os><nvram>" + t.TempDir() + "/VARS.fd</nvram></os>": true} {
		def, err := guestxml.Parse(unprivilegedXML(elements))
		must(t, err)
		if err := checkFirmwarePaths(t.Context(), h, def); (err != nil) != asks {
			t.Errorf("%q: got %v, want an error: %t", elements, err, asks)
		}
	}
}

func TestFileObstacleNeedsADefinitionOnlyWithDisks(t *testing.T) {
	for _, disks := range []map[string]image.Image{nil, {"vda": {Path: "/missing"}}} {
		if why, err := FileObstacle(t.Context(), testHost(t), Spec{XML: "<", Disks: disks}); why != "" || (err == nil) != (disks == nil) {
			t.Errorf("%v: got %q (%v), want no obstacle, and an error only with disks", disks, why, err)
		}
	}
}

func TestGuestWithoutVariablesHasNoFileForThem(t *testing.T) {
	if got := (guestFiles{}).withVariables(&libvirtxml.Domain{}); len(got.images) > 0 {
		t.Errorf("got %+v, want no image", got)
	}
}

func TestEachImageIsExaminedAndClosed(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would close the file.
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/first", nil, 0o600))
	files := guestFiles{images: []image.Image{{Path: dir + "/first"}, {Path: dir + "/second"}}}
	if why, err := files.obstacle(t.Context()); !strings.Contains(why, dir+"/second") || err != nil {
		t.Errorf("got %q (%v), want the missing file", why, err)
	}
	if files.haveWriters(false) {
		t.Error("a file that cannot be opened is known to have no writer")
	}

	descriptors, err := filepath.Glob("/proc/self/fd/*")
	must(t, err)
	for _, fd := range descriptors {
		if path, _ := os.Readlink(fd); path == dir+"/first" {
			t.Errorf("got the open file %s, want none", path)
		}
	}
}

func TestFileObstacleIsUnknownOnStalledStorage(t *testing.T) {
	files := guestFiles{images: []image.Image{{Path: t.TempDir() + "/stalled"}}}
	synctest.Test(t, func(t *testing.T) {
		_, _ = storageid.Call(t.Context(), "the access to "+files.images[0].Path, func() (struct{}, error) {
			return <-t.Context().Done(), nil
		})
		if why, err := files.obstacle(t.Context()); why != "" || !errors.Is(err, storageid.ErrStalled) {
			t.Errorf("got %q (%v), want only ErrStalled", why, err)
		}
	})
}

func TestFailedQueryShowsNoLock(t *testing.T) {
	closed, err := os.Open(t.TempDir())
	must(t, errors.Join(err, closed.Close()))
	if isLocked(closed, writesByte) {
		t.Error("a file whose locks cannot be read counts as locked")
	}
}

func TestImageIsReclaimedOnlyIfQEMUHasLostIt(t *testing.T) {
	disk, want := pooledImage(t), asuser.User{UID: qemuUser.UID, GID: 65534}
	must(t, os.Chown(disk.Path, want.UID, want.GID))
	for _, owner := range []asuser.User{qemuUser, asuser.Self} {
		guestFiles{owner: owner, images: []image.Image{disk}}.reclaim(t.Context())
		if got := asuser.OwnerOf(disk.Path); got != want {
			t.Errorf("QEMU runs as %v: got the owner %v, want %v", owner, got, want)
		}
	}
}

func TestTrialChecksWhereTheTPMStateGoes(t *testing.T) {
	top := filepath.Dir(filepath.Dir(pooledImage(t).Path))
	def, err := guestxml.Parse(unprivilegedXML("<devices><tpm><backend type='emulator'/></tpm></devices>"))
	must(t, err)
	def.UUID, err = filepath.Rel(guestxml.TPMDir, top+"/volume") // This puts the state into the test's directory.
	must(t, errors.Join(err, checkFirmwarePaths(t.Context(), testHost(t), def)))

	state := guestxml.TPMFile(guestxml.TPMDir, def)
	must(t, errors.Join(os.Mkdir(filepath.Dir(state), 0o700), os.Symlink(top+"/"+pooledData, state), os.Lchown(state, 65534, 65534)))
	if err := checkFirmwarePaths(t.Context(), testHost(t), def); !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v for a stranger's link, want ErrPlanted", err)
	}

	must(t, unix.Mount("tmpfs", "volume", "tmpfs", unix.MS_RDONLY, ""))
	t.Cleanup(func() { must(t, unix.Unmount(top+"/volume", unix.MNT_DETACH)) })
	if err := checkFirmwarePaths(t.Context(), testHost(t), def); !errors.Is(err, unix.EROFS) {
		t.Errorf("got %v for a read-only mount, want EROFS", err)
	}
	t.Chdir("volume")
	def.Devices = nil
	must(t, checkFirmwarePaths(t.Context(), testHost(t), def))
}

func TestSearchForAnExistingDirectoryEndsAtTheRoot(t *testing.T) {
	var got string
	calls := 0
	must(t, inject.Calls([]int32{unix.SYS_NEWFSTATAT}, func(inject.Notification) unix.Errno {
		if calls++; calls > 10 {
			return unix.EIO
		}
		return unix.ENOENT
	}, func() { got = existingAbove("/a/b") }))
	if got != "/" || calls > 10 {
		t.Errorf("got %q after %d calls, want / after a few", got, calls)
	}
}
