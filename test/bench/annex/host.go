package annex

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/router"
)

// hostVariable is the environment variable that tells a process which host it is.
const hostVariable = "HAMGR_ANNEX_HOST"

type host struct {
	*router.Machine
	process *exec.Cmd
	in      io.Closer // closing it stops the process
}

// Init must be called early in a program that uses NewPair. If the process was started as a host, Init runs that host.
func Init() {
	serve, ok := map[string]func() error{
		fmt.Sprint(masters): serveMasters, fmt.Sprint(backups): serveBackups,
	}[os.Getenv(hostVariable)]
	if !ok {
		return
	}
	if err := serve(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

func (h *host) start(number int) error {
	c := h.process
	// Each host gets one core, because Go would look for work on all of them.
	c.Env = append(os.Environ(), fmt.Sprint(hostVariable, "=", number), "GOMAXPROCS=1")
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	if err != nil {
		return err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := h.Do(c.Start); err != nil {
		return err
	}
	h.in = in
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		return fmt.Errorf("the process printed %q instead of starting: %w", line, err)
	}
	return nil
}

// processorTime returns the CPU time that the host's process has used.
func (h *host) processorTime() (time.Duration, error) {
	var now unix.Timespec
	err := unix.ClockGettime(int32(^h.process.Process.Pid<<3|2), &now) // clock_getcpuclockid computes the same ID.
	return time.Duration(now.Nano()), os.NewSyscallError("clock_gettime", err)
}
