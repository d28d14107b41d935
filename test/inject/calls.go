package inject

import (
	"fmt"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// Calls runs do on a thread of its own, and asks decide about each of its system calls that has one of the numbers. The
// call fails unless the answer is 0. The thread starts in the network namespace of the process.
func Calls(numbers []int32, decide func(Notification) unix.Errno, do func()) error {
	listeners, failed := make(chan Listener), make(chan error)
	var running sync.WaitGroup // Serve waits for the thread too, but the race detector does not know that.
	running.Add(1)
	go onOwnThread(func() {
		defer running.Done()
		l, err := Install(filterFor(numbers))
		if err != nil {
			failed <- fmt.Errorf("install the seccomp filter: %w", err)
			return
		}
		listeners <- l
		do()
	})
	select {
	case err := <-failed:
		return err
	case l := <-listeners:
		defer running.Wait()
		defer unix.Close(int(l))
		return l.Serve(func(n Notification) { l.Answer(n, decide(n)) })
	}
}

// SetsOption reports whether the call sets an option at the level SOL_SOCKET.
func (n Notification) SetsOption(name uint64) bool {
	return n.Call == unix.SYS_SETSOCKOPT && n.Args[1] == unix.SOL_SOCKET && n.Args[2] == name
}

// onOwnThread runs do on a thread that ends with the goroutine, so that no other code inherits its filter.
func onOwnThread(do func()) {
	runtime.LockOSThread()
	if unix.Gettid() != os.Getpid() {
		do()
		return
	}
	defer runtime.UnlockOSThread() // The main thread never ends. While it is locked, the next goroutine gets another.
	started := make(chan struct{})
	go onOwnThread(func() { close(started); do() })
	<-started
}

func filterFor(numbers []int32) []unix.SockFilter {
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // This loads the number of the call.
	for _, call := range numbers {
		program = append(program,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(call), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	return append(program, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
}
