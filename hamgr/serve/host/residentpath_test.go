package host

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestProgramThatIsNotFoundIsNotLocked(t *testing.T) {
	t.Cleanup(func() { check.Must(t, unix.Munlockall()) })
	for _, link := range []string{"/proc/self/exe", "/proc/self"} {
		var err error
		check.Must(t, inject.Calls([]int32{unix.SYS_READLINKAT}, func(n inject.Notification) unix.Errno {
			return map[string]unix.Errno{link: unix.EIO}[n.StringAt(n.Args[1])]
		}, func() { err = lockProgram() }))
		if !errors.Is(err, unix.EIO) {
			t.Errorf("%s: got %v, want %v", link, err, unix.EIO)
		}
	}
}
