package virt

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// TestPauseReason checks that the pause for a checkpoint is not mistaken for a suspend.
func TestPauseReason(t *testing.T) {
	for text, want := range map[string]string{
		"<!--\nWARNING: ...\n-->\n\n<domstatus state='paused' reason='user' pid='73'>": PausedByUser,
		"<domstatus state='paused' reason='unknown' pid='73'>":                         "",
		"<domstatus state='paused' reason='panicked' pid='73'>":                        "panicked",
		"<domstatus state='crashed' reason='panicked' pid='73'>":                       PausedByPanic,
		"<domstatus state='pmsuspended' reason='unknown' pid='73'>":                    PausedBySleep,
		"<domstatus state='running' reason='unpaused' pid='73'>":                       "",
		"<domstatus state='paused' reas":                                               "",
	} {
		if got := parsePauseReason([]byte(text)); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestHeadOfAStatusFile(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	check.Must(t, err)
	path := filepath.Join(dir, "g1.xml")
	for path, want := range map[string]error{path: syscall.ENOENT, dir: syscall.EISDIR} {
		if head, err := readHead(path); head != nil || !errors.Is(err, want) {
			t.Errorf("%s: got %q and %v, want %v", path, head, err, want)
		}
	}
	check.Must(t, os.WriteFile(path, []byte("<domstatus>"), 0o600))
	if head, err := readHead(path); string(head) != "<domstatus>" || err != nil {
		t.Errorf("got %q and %v, want the file's content", head, err)
	}

	descriptors, err := filepath.Glob("/proc/self/fd/*")
	check.Must(t, err)
	for _, fd := range descriptors {
		if target, _ := os.Readlink(fd); strings.HasPrefix(target, dir) {
			t.Errorf("%s is still open", target)
		}
	}
}

func TestGuestWithoutAStatusFileIsNotPaused(t *testing.T) {
	if got := PauseReason("no such guest"); got != "" {
		t.Errorf("got the reason %q, want none", got)
	}
}
