// Package station provides hosts for testing network functions without hamgr. Each is a process in its own network
// namespace, on a shared network. The test assigns its role, and can kill it. The host that serves has the service's
// address.
package station

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/router"
)

const (
	variable = "HAMGR_TEST_STATION" // contains the configuration in a host's process
	logPort  = 7500
)

// Station is a host that runs a network function.
type Station struct {
	Config  string
	number  int
	machine *router.Machine
	process *exec.Cmd
	orders  io.Writer
	events  *bufio.Scanner
}

// New starts the program at 10.9.0.number. If prepare is not nil, it runs in that namespace first.
func New(t *testing.T, number int, config string, prepare func() error) *Station {
	t.Helper()
	s := &Station{Config: config, number: number, machine: NewMachine(t, number), process: exec.Command(os.Args[0])}
	s.process.Env = append(os.Environ(), variable+"="+config)
	s.process.Stderr = t.Output()
	out, err := s.process.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if s.orders, err = s.process.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	err = s.machine.Do(func() error {
		if prepare != nil {
			if err := prepare(); err != nil {
				return err
			}
		}
		return s.process.Start()
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	s.events = bufio.NewScanner(out)
	s.wait(t, "ready")
	return s
}

// Protect makes one host the master, and 10.9.0.number its backup.
func Protect(t *testing.T, master, backup *Station, number int) {
	t.Helper()
	backup.order(t, "<nil>", 1, vnf.Backup)
	master.order(t, string(vnf.Copied), 1, vnf.Master, fmt.Sprintf("10.%d.0.%d:%d", wire, number, logPort))
}

// TakeOver promotes a backup, and waits until it serves.
func (s *Station) TakeOver(t *testing.T) {
	t.Helper()
	s.order(t, string(vnf.Serving), 2, vnf.Master)
}

// Replug recreates the host's network interface, with the service's address.
func (s *Station) Replug(t *testing.T, address string) {
	t.Helper()
	err := s.machine.Do(func() error {
		link, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkDel(link)
	})
	check.Must(t, err)
	check.Must(t, s.machine.Station("br0", wire, s.number))
	check.Must(t, s.machine.Do(func() error { return AddAddress(address) }))
}

// Kill sends SIGKILL to the host, which also removes its network.
func (s *Station) Kill() {
	if s.process.ProcessState == nil {
		_ = s.process.Process.Kill()
		_ = s.process.Wait() // It reports the signal.
		s.machine.Close()
	}
}

func (s *Station) order(t *testing.T, event string, order ...any) {
	t.Helper()
	if _, err := fmt.Fprintln(s.orders, order...); err != nil {
		t.Fatal(err)
	}
	s.wait(t, event)
}

func (s *Station) wait(t *testing.T, event string) {
	t.Helper()
	defer time.AfterFunc(check.Patience, func() { _ = s.process.Process.Kill() }).Stop()
	var said []string
	for s.events.Scan() {
		if said = append(said, s.events.Text()); slices.Contains(said, event) {
			return
		}
	}
	t.Fatalf("got an exit after %q, want %q", said, event)
}
