// Package guestnet finds out whether this host is connected to the networks of the protected guests, and stores the
// results in the health table. Every host follows all of those networks, so that the cluster knows where a guest would
// be reachable.
//
//	network.go  names the networks
//	users.go    decides which networks to follow, and which guests use them
//	inspect.go  asks libvirt for the networks of the local guests
//	worker.go   samples the link of one network, and publishes its health
//	probes.go   exchanges frames with other hosts, to find a port that has a link but does not forward
//	paths.go    finds out whether the guests' backup hosts, or any others, share the network
//	socket.go   sends and counts those frames
//	clients.go  weighs the guests' real traffic, and decides which guests are harmed
//	acks.go     observes that traffic in the kernel
//	rawread.go  reads raw sockets without blocking
//	judge.go    turns samples and probes into a health, without I/O
//
// Monitor.Run owns all goroutines. Links, probes, paths and calls to libvirt have separate ones, so that neither a slow
// host nor a hung libvirt delays the report of a lost link.
package guestnet

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/health"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

const (
	// reconcileInterval is how often the workers are compared with the cluster's state.
	reconcileInterval = 500 * time.Millisecond
	// linger is how long a network is followed after its last use. While a guest boots on another host, no report may
	// list it.
	linger = time.Minute
)

// Config connects a Monitor to its node. All fields must be set.
type Config struct {
	Node   string
	State  func() core.State
	Host   hosts.At
	Health *health.Table
	Log    *slog.Logger
}

// Libvirt describes the guests and networks of this host.
type Libvirt interface {
	// NICs returns the interfaces through which a running guest is meant to be reachable.
	NICs(ctx context.Context, guest string) ([]hostnet.NIC, error)
	// Bridge returns the bridge of a libvirt network, or "" if there is none.
	Bridge(ctx context.Context, network string) (string, error)
}

// Monitor runs one worker for each guest network.
type Monitor struct {
	Config
	newDevices func() devices
	lastUsed   map[string]time.Time // by network; only reconcile uses it

	mu       sync.Mutex            // guards what follows
	attached map[string]attachment // by guest
	workers  map[string]*worker    // by network
}

// New returns a monitor that follows no network until it runs.
func New(c Config) *Monitor {
	return &Monitor{
		Config: c, newDevices: kernelDevices,
		lastUsed: map[string]time.Time{}, attached: map[string]attachment{}, workers: map[string]*worker{},
	}
}

// Run follows the networks until ctx ends.
func (m *Monitor) Run(ctx context.Context, libvirt Libvirt) {
	var inspections sync.WaitGroup
	inspections.Go(func() { every(ctx, reconcileInterval, func() { m.inspectGuests(ctx, libvirt) }) })
	every(ctx, reconcileInterval, func() { m.reconcile(ctx, libvirt) })

	inspections.Wait()
	for _, w := range m.workers {
		w.stop()
	}
}

// reconcile starts and stops workers, and tells them their users.
func (m *Monitor) reconcile(ctx context.Context, libvirt Libvirt) {
	state := m.State()
	m.mu.Lock()
	defer m.mu.Unlock()

	wanted := wantedNetworks(state, m.Node, m.attached)
	for name, u := range wanted {
		m.lastUsed[name] = time.Now()
		if m.workers[name] == nil {
			m.workers[name] = startWorker(ctx, &m.Config, m.newDevices(), libvirt, name, u)
		}
	}

	for name, w := range m.workers {
		if time.Since(m.lastUsed[name]) < linger {
			w.setUsers(wanted[name])
			continue
		}
		w.stop()
		w.withdraw()
		delete(m.workers, name)
		delete(m.lastUsed, name)
	}

	for _, r := range state.Parts[m.Node] { // An earlier process may have left reports behind.
		if r.Kind == core.NetworkPart && m.workers[r.Name] == nil {
			m.Health.Remove(r.Kind, r.Name)
		}
	}
}

// ProbeNetwork implements the request of that name in hosts.Host.
func (m *Monitor) ProbeNetwork(_ context.Context, q apiv1.NetworkProbe) (apiv1.NetworkProbeReply, error) {
	m.mu.Lock()
	w := m.workers[q.Network]
	m.mu.Unlock()

	if w == nil {
		return apiv1.NetworkProbeReply{}, nil
	}
	return w.answer(q)
}
