package safepath

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

const stranger = 65534

// The zero entry has the descriptor 0. Code that uses it by mistake must not change the mode of the host's /dev/null.
func TestMain(m *testing.M) {
	var pipe [2]int
	if err := errors.Join(unix.Pipe2(pipe[:], unix.O_CLOEXEC), unix.Dup3(pipe[0], 0, 0)); err != nil {
		panic(err)
	}
	m.Run()
}

// site returns a directory with root's and a stranger's files, directories and links.
func site(t *testing.T) string {
	t.Helper()
	check.NeedRoot(t)
	top := t.TempDir()
	at := func(name string) string { return filepath.Join(top, name) }
	for name, mode := range map[string]uint32{
		"root": 0o755, "theirs": 0o755, "public": 0o1777, "open": 0o777, "group": 0o775, "wheel": 0o775, "their-public": 0o1777,
	} {
		check.Must(t, errors.Join(os.Mkdir(at(name), 0o700), unix.Chmod(at(name), mode), os.WriteFile(at(name+"/file"), []byte(name), 0o600)))
	}
	for _, name := range []string{"public/taken", "public/root", "their-public/sub"} {
		check.Must(t, os.Mkdir(at(name), 0o755))
	}
	for name, target := range map[string]string{
		"absolute": at("root"), "relative": "theirs/../root", "root/to-theirs": "../theirs/to-root", "loop": "loop",
		"dangling": "none", "theirs/to-root": at("root"), "theirs/to-file": at("root/file"), "theirs/to-own": ".",
		"theirs/to-nothing": at("root/new"), "public/link": at("theirs"),
	} {
		check.Must(t, os.Symlink(target, at(name)))
	}
	for _, name := range []string{
		"theirs", "theirs/file", "theirs/to-root", "theirs/to-file", "theirs/to-own", "theirs/to-nothing", "public/link",
		"public/taken", "their-public", "their-public/sub",
	} {
		check.Must(t, os.Lchown(at(name), stranger, stranger))
	}
	check.Must(t, os.Chown(at("group"), 0, stranger))

	before := openFiles(t)
	t.Cleanup(func() {
		if after := openFiles(t); after != before {
			t.Errorf("got %d open files, want %d", after, before)
		}
	})
	return top
}

func openFiles(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/proc/self/fd")
	check.Must(t, err)
	return len(list)
}

func TestWhichLinksAreFollowed(t *testing.T) {
	top := site(t)
	t.Chdir(top)
	for path, want := range map[string]error{
		"root/file": nil, "absolute/file": nil, "relative/file": nil, "theirs/to-own/file": nil, top + "/root/file": nil,
		"theirs/to-root/file": ErrPlanted, "theirs/to-file": ErrPlanted, "theirs/to-nothing": ErrPlanted,
		"root/to-theirs/file": ErrPlanted, "public/link/file": ErrPlanted,
		"": fs.ErrNotExist, "dangling": fs.ErrNotExist, "none/root/file": fs.ErrNotExist,
		"loop": unix.ELOOP, "root/file/below": unix.ENOTDIR,
	} {
		data, err := ReadFile(path, 100)
		if !errors.Is(err, want) || (len(data) > 0) != (want == nil) || err != nil && !strings.Contains(err.Error(), path) {
			t.Errorf("%s: got %q (%v), want %v", path, data, err, want)
		}
	}

	_, err := Open("root/to-theirs/file")
	for _, want := range []string{"the link theirs/to-root belongs to user 65534", "chown -h root"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestUserFollowsItsOwnLinks(t *testing.T) {
	t.Chdir(site(t))
	check.Must(t, errors.Join(os.Chmod(".", 0o755), os.Symlink("root", "own"), os.Lchown("own", stranger, stranger)))
	if err := MkdirAll("own", 0o700); !errors.Is(err, ErrPlanted) {
		t.Errorf("got %v as root, want ErrPlanted", err)
	}

	check.Must(t, syscall.Seteuid(stranger))
	defer func() { check.Must(t, syscall.Seteuid(0)) }()
	if err := MkdirAll("own", 0o700); err != nil {
		t.Errorf("got %v as the link's owner, want no error", err)
	}
}

func TestUnreadableLinkIsAnError(t *testing.T) {
	if _, err := new(walker).follow(workingDir, entry{fd: -1}); !errors.Is(err, unix.EBADF) {
		t.Errorf("got %v, want the error of readlink", err)
	}
}

func TestLinksInProcLeadToOpenFiles(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	check.Must(t, err)
	defer f.Close()
	check.Must(t, os.Remove(f.Name()))

	_, err = ReadFile("/proc/self/fd/"+strconv.Itoa(int(f.Fd())), 1)
	check.Must(t, err)
}

func TestWritingFollowsNoPlantedLink(t *testing.T) {
	top := site(t)
	const replace = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	for _, c := range []struct {
		path string
		flag int
		want error
	}{
		{"theirs/new", replace, nil},
		{"theirs/file", replace, nil},
		{"theirs/file", replace | os.O_EXCL, fs.ErrExist},
		{"theirs/missing", os.O_WRONLY, fs.ErrNotExist},
		{"theirs/to-file", replace, ErrPlanted},
		{"theirs/to-nothing", replace, ErrPlanted},
		{"theirs/to-root/new", replace, ErrPlanted},
	} {
		path := filepath.Join(top, c.path)
		f, err := OpenFile(path, c.flag, 0o600)
		if !errors.Is(err, c.want) {
			t.Fatalf("%s: got %v, want %v", c.path, err, c.want)
		}
		if err != nil {
			continue
		}
		info, err := f.Stat()
		flags, _ := unix.FcntlInt(f.Fd(), unix.F_GETFD, 0)
		if err != nil || f.Name() != path || info.Size() != 0 || info.Mode() != 0o600 || flags != unix.FD_CLOEXEC {
			t.Errorf("%s: got %s, %v and the flags %d (%v), want an empty, private file", c.path, f.Name(), info, flags, err)
		}
		f.Close()
	}

	for path, want := range map[string]error{
		"absolute/../theirs/a/b": nil, "theirs/to-root/new": ErrPlanted, "theirs/file": unix.ENOTDIR, "dangling/a": fs.ErrNotExist,
	} {
		if err := MkdirAll(top+"/"+path, 0o700); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}
	if info, err := os.Stat(top + "/theirs/a/b"); err != nil || info.Mode() != fs.ModeDir|0o700 {
		t.Errorf("got %v (%v), want a private directory", info, err)
	}
	data, _ := os.ReadFile(top + "/root/file")
	if _, err := os.Stat(top + "/root/new"); err == nil || string(data) != "root" {
		t.Errorf("got %q in root's file and %v for a new one, want root's directory unchanged", data, err)
	}
}

// Even root cannot create a directory in /sys.
func TestMkdirAllReportsWhyItFailed(t *testing.T) {
	if err := MkdirAll("/sys/hamgr-test/dir", 0o700); !errors.Is(err, fs.ErrPermission) && !errors.Is(err, unix.EROFS) {
		t.Errorf("got %v, want the error of mkdir", err)
	}
}

func TestReadFileHasALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	check.Must(t, os.WriteFile(path, make([]byte, 2048), 0o600))
	if data, err := ReadFile(path, 2048); err != nil || len(data) != 2048 {
		t.Errorf("got %d bytes (%v), want all", len(data), err)
	}
	if _, err := ReadFile(path, 2047); err == nil {
		t.Error("a file beyond the limit was read")
	}
}

func TestBesideSurvivesAReplacedDirectory(t *testing.T) {
	top := site(t)
	check.Must(t, Beside(top+"/open/file", func(pinned string) error {
		return errors.Join(os.Rename(top+"/open", top+"/moved"), os.Symlink("root", top+"/open"), os.Remove(pinned))
	}))
	if _, err := os.Stat(top + "/root/file"); err != nil {
		t.Errorf("the replacement was used: %v", err)
	}

	err := Beside(top+"/moved/file", os.Remove)
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "remove "+top+"/moved/file:") {
		t.Errorf("got %v, want an error that names the removed file", err)
	}
	if err := Beside(top+"/theirs/to-root/file", os.Remove); !errors.Is(err, ErrPlanted) {
		t.Errorf("got %v, want ErrPlanted", err)
	}
}

func TestWhoCanChangeAPath(t *testing.T) {
	top := site(t)
	for path, want := range map[string]error{
		"root": nil, "absolute": nil, "root/new/below": nil, "public/root": nil, "public/file": nil, "wheel": nil,
		"theirs": ErrExposed, "relative": ErrExposed, "open/new": ErrExposed, "group": ErrExposed, "public": ErrExposed,
		"public/new": ErrExposed, "their-public/sub": ErrExposed,
		"public/taken": ErrPlanted, "public/taken/new": ErrPlanted, "theirs/to-root": ErrPlanted,
		"public/taken/" + strings.Repeat("x", 300): ErrPlanted, "loop": unix.ELOOP,
	} {
		if err := Check(top + "/" + path); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
		if err := RefusePlanted(top + "/" + path); (err != nil) != errors.Is(want, ErrPlanted) {
			t.Errorf("%s: got the refusal %v, but Check should return %v", path, err, want)
		}
	}

	err := Check(top + "/public/link")
	if want := "the link " + top + "/public/link belongs"; !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	if err := Check(top + "/public/taken"); !strings.HasPrefix(err.Error(), top+"/public/taken belongs") {
		t.Errorf("got %v, want the directory's name", err)
	}
}

func TestClaimDisplacesOnlySquatters(t *testing.T) {
	top := site(t)
	for path, want := range map[string]error{
		"public/taken/": nil, "public/link": nil, "public/root": nil, "public/new": nil,
		"theirs": ErrExposed, "open/new": ErrExposed, "root/file": unix.ENOTDIR,
	} {
		if err := Claim(top+"/"+path, 0o755); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}

	if moved, _ := filepath.Glob(top + "/public/*.untrusted-*"); len(moved) != 2 {
		t.Errorf("got %q, want the stranger's two entries", moved)
	}
	if info, err := os.Lstat(top + "/public/link"); err != nil || info.Mode() != fs.ModeDir|0o755 {
		t.Errorf("got %v (%v), want a new directory", info, err)
	}
}

func TestClaimReportsAnEntryThatCannotBeMoved(t *testing.T) {
	top := site(t)
	check.Must(t, unix.Mount("tmpfs", top+"/public/taken", "tmpfs", 0, "uid=65534"))
	defer func() { check.Must(t, unix.Unmount(top+"/public/taken", 0)) }()

	err := Claim(top+"/public/taken", 0o755)
	if left, _ := filepath.Glob(top + "/public/*.untrusted-*"); !errors.Is(err, unix.EBUSY) || len(left) > 0 {
		t.Errorf("got %v and the leftovers %q, want EBUSY and none", err, left)
	}
}

func TestUserTrustsRootAndItsOwnGroup(t *testing.T) {
	t.Chdir(site(t))
	check.Must(t, errors.Join(os.Chmod(".", 0o755), syscall.Setegid(stranger), syscall.Seteuid(stranger)))
	defer func() { check.Must(t, errors.Join(syscall.Seteuid(0), syscall.Setegid(0))) }()
	for _, path := range []string{"root", "wheel", "group", "theirs"} {
		if err := Check(path); err != nil {
			t.Errorf("%s: got %v, want no error", path, err)
		}
	}
}

func TestGroupThatCannotWriteDoesNotMatter(t *testing.T) {
	dir := site(t) + "/group"
	check.Must(t, os.Chmod(dir, 0o755))
	check.Must(t, Check(dir))
}

func TestRootIsNoSquatter(t *testing.T) {
	if err := Check(site(t) + "/their-public/file"); !errors.Is(err, ErrExposed) {
		t.Errorf("got %v, want ErrExposed", err)
	}
}
