// Package annex repeats the measurements in Annex A of ETSI GS NFV-REL 002: the cost of dividing a network function's
// flows (A.1), and of replicating its state to a second host (A.2). It uses real taps, bridges, networks and processes.
package annex

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"

	"github.com/hamgr/hamgr/test/router"
)

// variable is the environment variable that tells a process which host it is.
const variable = "HAMGR_ANNEX_HOST"

// Each machine's number is the last byte of its address in 10.7.0.0/24.
const (
	network      = 7
	masters      = 2
	backups      = 3
	clientNumber = 4
	echoes       = 7100 // TCP port of the backup
)

func at(host, port int) string { return fmt.Sprintf("10.%d.0.%d:%d", network, host, port) }

func portOf(f Function, p Protection) int { return 7000 + 10*int(f) + int(p) }

// Pair is two hosts with all functions, and the clients.
type Pair struct {
	wire, clients *router.Machine
	hosts         [2]*host // one for the backups, and one for the masters
	flows
}

type host struct {
	*router.Machine
	process *exec.Cmd
	in      io.Closer // closing it stops the process
}

// Init must be called early in a program that uses NewPair. If the process was started as a host, Init runs that host.
func Init() {
	serve, ok := map[string]func() error{
		fmt.Sprint(masters): serveMasters, fmt.Sprint(backups): serveBackups,
	}[os.Getenv(variable)]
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

// NewPair starts both hosts and the clients.
func NewPair() (*Pair, error) {
	p := &Pair{}
	err := p.build()
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

func (p *Pair) build() (err error) {
	if p.wire, err = router.NewMachine(); err != nil {
		return err
	}
	if err := p.wire.Do(func() error { return makeBridge("wire") }); err != nil {
		return err
	}
	if p.clients, err = p.machine(clientNumber); err != nil {
		return err
	}
	for i, n := range []int{backups, masters} { // The masters connect to their backups.
		h := &host{process: exec.Command("/proc/self/exe")}
		p.hosts[i] = h
		if h.Machine, err = p.machine(n); err != nil {
			return err
		}
		if err := h.start(n); err != nil {
			return fmt.Errorf("host %d: %w", n, err)
		}
	}
	return nil
}

func (p *Pair) machine(number int) (*router.Machine, error) {
	m, err := router.NewMachine()
	if err != nil {
		return nil, err
	}
	return m, p.wire.Do(func() error { return m.Station("wire", network, number) })
}

func (h *host) start(number int) error {
	c := h.process
	// Each host gets one core, because Go would look for work on all of them.
	c.Env = append(os.Environ(), fmt.Sprint(variable, "=", number), "GOMAXPROCS=1")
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
		return fmt.Errorf("it does not start: %q, %w", line, err)
	}
	return nil
}

// Close stops the hosts and the clients.
func (p *Pair) Close() {
	machines := []*router.Machine{p.clients, p.wire}
	for _, h := range p.hosts {
		if h == nil {
			continue
		}
		if h.in != nil {
			h.in.Close()
			_ = h.process.Wait()
		}
		machines = append(machines, h.Machine)
	}
	for _, m := range machines {
		if m != nil {
			m.Close()
		}
	}
}

// dial connects a client to a function.
func (p *Pair) dial(f Function, by Protection) (*net.UDPConn, error) {
	return dial(p.clients.Do, net.IPv4(10, network, 0, masters), portOf(f, by))
}
