package annex

import (
	"fmt"
	"net"
	"os/exec"

	"github.com/hamgr/hamgr/test/router"
)

// Pair is two hosts with all functions, and the clients.
type Pair struct {
	wire, clients *router.Machine
	hosts         [2]*host // one for the backups, and one for the masters
	flows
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
