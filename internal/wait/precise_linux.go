package wait

import (
	"time"

	"golang.org/x/sys/unix"
)

// Precisely sleeps for d, and cannot be cancelled. In an otherwise idle process, Go's timers fire after a millisecond
// at the earliest, so shorter sleeps block the thread in the kernel instead.
func Precisely(d time.Duration) {
	if d >= time.Millisecond {
		time.Sleep(d)
		return
	}
	left := unix.NsecToTimespec(max(d, 0).Nanoseconds())
	for unix.Nanosleep(&left, &left) == unix.EINTR {
	}
}
