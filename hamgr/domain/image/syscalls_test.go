package image

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// This package accesses storage from goroutines of their own, which inject.Files does not reach. This file therefore
// intercepts the system calls of a whole process.

// storageCalls has a name for each call that is intercepted, and the index of the argument with its path. That is -1 if
// the first argument is a descriptor.
var storageCalls = map[int32]struct {
	name string
	path int
}{
	unix.SYS_FSYNC:      {name: "flush", path: -1},
	unix.SYS_STATFS:     {name: "statfs", path: 0},
	unix.SYS_STATX:      {name: "statx", path: 1},
	unix.SYS_UNLINKAT:   {name: "remove", path: 1},
	unix.SYS_FACCESSAT2: {name: "access", path: 1},
}

// interceptor sees the storageCalls of all goroutines. Their paths are absolute.
type interceptor struct {
	installed  bool
	concurrent bool // decide may block without holding up other calls
	decide     atomic.Pointer[func(inject.Call) unix.Errno]
}

// withInterceptor repeats the calling top-level test in another process, because a filter cannot be removed.
func withInterceptor(t *testing.T, test func(*interceptor)) {
	t.Helper()
	const variable = "HAMGR_TEST_INTERCEPTED"
	if os.Getenv(variable) != "" {
		test(new(interceptor))
		return
	}

	child := exec.CommandContext(t.Context(), "/proc/self/exe",
		"-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout="+check.Patience.String())
	child.Env = append(os.Environ(), variable+"=1")
	output, err := child.CombinedOutput()
	if err != nil || !strings.Contains(string(output), "--- PASS: "+t.Name()) {
		t.Fatalf("with intercepted system calls: %v\n%s", err, output)
	}
}

// during runs do, and asks decide about each call meanwhile. The call fails unless the answer is 0.
func (i *interceptor) during(t *testing.T, decide func(inject.Call) unix.Errno, do func()) {
	t.Helper()
	if !i.installed {
		listener, err := filterStorageCalls()
		must(t, err)
		i.installed = true
		go listener.Serve(func(n inject.Notification) {
			answer := func() { listener.Answer(n, i.answer(n)) }
			if i.concurrent {
				go answer()
			} else {
				answer()
			}
		})
	}

	i.decide.Store(&decide)
	defer i.decide.Store(nil)
	do()
}

// failing runs do while one call fails with EIO.
func (i *interceptor) failing(t *testing.T, call inject.Call, do func()) {
	t.Helper()
	i.during(t, failWithEIO(call), do)
}

// pathsOf runs do, and returns the paths of its calls with this name.
func (i *interceptor) pathsOf(t *testing.T, name string, do func()) []string {
	t.Helper()
	var mu sync.Mutex
	var paths []string
	i.during(t, func(c inject.Call) unix.Errno {
		mu.Lock()
		defer mu.Unlock()
		if c.Name == name {
			paths = append(paths, c.Path)
		}
		return 0
	}, do)

	mu.Lock()
	defer mu.Unlock()
	return paths
}

func (i *interceptor) answer(n inject.Notification) unix.Errno {
	decide, kind := i.decide.Load(), storageCalls[n.Call]
	if decide == nil {
		return 0
	}
	call := inject.Call{Name: kind.name}
	if kind.path >= 0 {
		call.Path = n.StringAt(n.Args[kind.path])
	} else {
		call.Path, _ = os.Readlink(fmt.Sprint("/proc/self/fd/", int32(n.Args[0])))
	}
	return (*decide)(call)
}

func failWithEIO(call inject.Call) func(inject.Call) unix.Errno {
	return func(c inject.Call) unix.Errno {
		if c == call {
			return unix.EIO
		}
		return 0
	}
}

// filterStorageCalls is like inject.Install, but applies to all threads.
func filterStorageCalls() (inject.Listener, error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // This loads the number of the call.
	for call := range storageCalls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(call), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return inject.Listener(fd), nil
}
