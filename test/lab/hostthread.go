package lab

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// inside calls f on a thread in the host's namespaces.
func (h *Host) inside(operation string, f func() error) error {
	err := onDisposableThread(func() error {
		if err := setns(h.Pid()); err != nil {
			return err
		}
		return f()
	})
	if err != nil {
		return fmt.Errorf("%s on %s: %w", operation, h.Name, err)
	}
	return nil
}

// onDisposableThread calls f on a thread that exits afterwards. It avoids the main thread, which cannot exit.
func onDisposableThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			defer runtime.UnlockOSThread()
			result <- onDisposableThread(f)
			return
		}
		result <- f()
	}()
	return <-result
}
