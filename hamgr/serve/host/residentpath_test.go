package host

import (
	"errors"
	"os"
	"testing"

	"github.com/prometheus/procfs"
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

// Locking a reserved address range fails with the same error as RLIMIT_MEMLOCK, so the result does not show it.
func TestNoOtherMappingIsLocked(t *testing.T) {
	t.Cleanup(func() { check.Must(t, unix.Munlockall()) })
	program, err := os.Executable()
	check.Must(t, err)
	self, err := procfs.Self()
	check.Must(t, err)
	mappings, err := self.ProcMaps()
	check.Must(t, err)
	paths := map[uint64]string{}
	for _, m := range mappings {
		paths[uint64(m.StartAddr)] = m.Pathname
	}

	check.Must(t, inject.Calls([]int32{unix.SYS_MLOCK}, func(n inject.Notification) unix.Errno {
		if got := paths[n.Args[0]]; got != program {
			t.Errorf("got a lock of %q at %#x, want only the program", got, n.Args[0])
			return unix.EPERM
		}
		return 0
	}, func() { _ = lockProgram() }))
}
