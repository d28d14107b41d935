package safepath

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestNamedPipeIsRefused(t *testing.T) {
	pipe := t.TempDir() + "/pipe"
	check.Must(t, unix.Mkfifo(pipe, 0o600))
	for _, flag := range []int{os.O_RDWR, os.O_RDWR | os.O_CREATE} {
		if _, err := OpenFile(pipe, flag, 0o600); !errors.Is(err, errPipe) {
			t.Errorf("flags %#x: got %v, want %v", flag, err, errPipe)
		}
	}
}

// failingOnce returns the result of do, whose first call of a kind fails.
func failingOnce(t *testing.T, dir, call string, errno unix.Errno, do func() error) (err error) {
	t.Helper()
	check.Must(t, inject.Files(dir, func(c inject.Call) (result unix.Errno) {
		if c.String() == call {
			result, errno = errno, 0
		}
		return result
	}, func() { err = do() }))
	if errno != 0 {
		t.Errorf("got no call %q", call)
	}
	return err
}

func TestEntryWithAnUnknownOwnerIsNotUsed(t *testing.T) {
	top := site(t)
	for name, use := range map[string]func(string) error{
		"Check":    Check,
		"MkdirAll": func(dir string) error { return MkdirAll(dir, 0o700) },
	} {
		err := failingOnce(t, top, "stat root", unix.EIO, func() error { return use(top + "/root") })
		if !errors.Is(err, unix.EIO) {
			t.Errorf("%s: got %v, want EIO", name, err)
		}
	}
}

func TestInterruptedOpenIsRepeated(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, os.WriteFile(dir+"/file", nil, 0o600))
	check.Must(t, failingOnce(t, dir, "open file", unix.EINTR, func() error {
		_, err := ReadFile(dir+"/file", 1)
		return err
	}))
}

func TestLoopOfAnotherUserIsReportedAsALoop(t *testing.T) {
	loop := site(t) + "/theirs/loop"
	check.Must(t, errors.Join(os.Symlink("loop", loop), os.Lchown(loop, stranger, stranger)))
	if _, err := Open(loop); !errors.Is(err, unix.ELOOP) {
		t.Errorf("got %v, want ELOOP", err)
	}
}

func TestErrorNamesAPlantedLinkBehindAnAbsoluteLink(t *testing.T) {
	top := site(t)
	_, err := Open(top + "/absolute/to-theirs")
	if want := "the link " + top + "/theirs/to-root belongs"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestClaimReportsANameThatIsTooLongToDisplace(t *testing.T) {
	dir := site(t) + "/public/" + strings.Repeat("x", unix.NAME_MAX)
	check.Must(t, errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, stranger, stranger)))
	if err := Claim(dir, 0o755); !errors.Is(err, unix.ENAMETOOLONG) {
		t.Errorf("got %v, want ENAMETOOLONG", err)
	}
}
