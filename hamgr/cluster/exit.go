package cluster

import (
	"context"
	"os"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"
)

// exitProcess returns a function that logs its reason and terminates the process. It waits at most a second for the
// message, because the journal may be on the disk that hangs.
func exitProcess(log hclog.Logger) func(reason string) {
	return func(reason string) {
		logging, logged := context.WithTimeout(context.Background(), time.Second)
		go func() {
			defer logged()
			log.Error(reason)
		}()
		<-logging.Done()
		shutdownSockets()
		os.Exit(1)
	}
}

// shutdownSockets ends all connections of this process. The kernel keeps a process and its sockets until its last disk
// write has returned, and meanwhile a guest's disk writes would wait for this process to acknowledge them.
func shutdownSockets() {
	open, _ := os.ReadDir("/proc/self/fd")
	for _, f := range open {
		if fd, err := strconv.Atoi(f.Name()); err == nil && fd > 2 {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // fails for descriptors that are not sockets
		}
	}
}
