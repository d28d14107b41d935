package guestnet

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// sampleInterval is how often a link is read.
const sampleInterval = 500 * time.Millisecond

// worker follows one network on this host.
type worker struct {
	*Config
	devices
	name string
	stop func() // ends the goroutines, and waits for them

	mu         sync.Mutex // guards what follows
	bridge     string     // empty until libvirt has named it
	users      users
	device     string // the last known uplink; empty if the host is not connected to the network by design
	sampled    bool
	unreadable bool // the last sample has failed
	published  bool
	judge      judge
	cleared    time.Time // the last core.PartRecord.Cleared that was acted on
	access     hostnet.Access
	wire       wire // nil unless the link forwards

	partner     apiv1.ProbeAddress  // the host with which probes passed in the last round
	echoes      uint64              // the wire's count before the last echo request
	exchanges   map[string]exchange // by host, if the last round was a survey
	unconnected int                 // rounds since probes last passed, or since the link came back
	successes   uint64              // rounds in which probes have passed
	paths       map[string]path     // by host; only testPaths changes it
	turn        int                 // counts the calls of testPaths, to choose one of users.nics

	clients  clients              // nil without a link or without guests
	watched  string               // the uplinks and addresses for which it was opened
	probedAt time.Time            // the latest time at which probes may have passed
	servedAt time.Time            // when a guest last got a reply; zero unless that was after probedAt
	heard    map[string]time.Time // by guest: when a frame last arrived for it
	unlinked map[string]time.Time // by guest: since when it has had no link

	resumedAt time.Time // silence before this time does not count; see resumeHarm
}

// devices is a worker's access to the kernel.
type devices struct {
	readUplink   func(ctx context.Context, bridge string, vlan int) (hostnet.Uplink, error)
	openWire     func(hostnet.Access) (wire, error)
	watchClients func(uplinks string, macs []net.HardwareAddr) (clients, error)
	overhears    func(uplinks string, vlan int, macs []string) bool
	broadcast    func(context.Context, hostnet.NIC) ([]apiv1.Bridge, error)
}

func kernelDevices() devices {
	return devices{new(hostnet.UplinkReader).Read, openSocket, watchAcks, hasLearned, hostnet.Probe}
}

// startWorker starts following a network, beginning with what this host has last reported about it.
func startWorker(ctx context.Context, c *Config, d devices, libvirt Libvirt, name string, u users) *worker {
	earlier := reported(c.State(), c.Node, name)
	w := &worker{
		Config: c, devices: d, name: name, users: u,
		device: earlier.Device, published: earlier.Name != "", judge: resumeJudge(earlier.Part, time.Now()),
		cleared: earlier.Cleared,
	}
	w.resumeHarm(earlier.Part)

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if n := parseNetwork(name); n.libvirt {
		running.Go(func() { every(ctx, refreshInterval, func() { w.findBridge(ctx, libvirt, n.name) }) })
	} else {
		w.bridge = n.name
	}
	running.Go(func() { every(ctx, sampleInterval, func() { w.sample(ctx) }) })
	running.Go(func() { every(ctx, roundInterval, func() { w.probe(ctx) }) })
	running.Go(func() { every(ctx, pathInterval, func() { w.testPaths(ctx) }) })

	w.stop = func() {
		cancel()
		running.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.connect(hostnet.Access{})
		w.forgetClients()
	}
	return w
}

// findBridge asks libvirt for the bridge of a network. Guests stay on their bridge if the network is undefined.
func (w *worker) findBridge(ctx context.Context, libvirt Libvirt, network string) {
	ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
	defer cancel()
	bridge, err := libvirt.Bridge(ctx, network)
	if err != nil {
		w.Log.Debug("cannot find the bridge of a network", "network", network, "err", err)
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.bridge = cmp.Or(bridge, w.bridge, noBridge)
}

// noBridge stands for the bridge of a libvirt network that this host lacks. No device can have this name.
const noBridge = "/"

// sample reads the link, and publishes the network's health.
func (w *worker) sample(ctx context.Context) {
	w.mu.Lock()
	bridge := w.bridge
	w.mu.Unlock()
	if bridge == "" {
		return
	}
	uplink, err := w.readUplink(ctx, bridge, parseNetwork(w.name).vlan)

	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.publish()
	if cleared := reported(w.State(), w.Node, w.name).Cleared; !cleared.IsZero() && !cleared.Equal(w.cleared) {
		w.cleared, w.judge, w.unconnected = cleared, judge{}, 0
	}
	w.sampled, w.unreadable = true, err != nil
	w.noteLink(err == nil && uplink.Problem != "")
	if err != nil {
		w.Log.Debug("cannot read the link of a network", "network", w.name, "err", err)
		return
	}

	w.connect(uplink.Access)
	if w.wire != nil {
		w.wire.echoes(w.partner) // Other hosts expect their replies within a round.
	}

	w.device = cmp.Or(uplink.Device, w.device)
	dismantled := !uplink.Bridge && w.users.none()
	if w.device == "" || dismantled {
		w.device, w.judge = "", judge{}
		return
	}
	w.judge.sample(uplink.Problem, time.Now())
	w.observeClients()
}

// connect moves the wire to another device, or closes it. The caller holds the lock.
func (w *worker) connect(access hostnet.Access) {
	if w.wire != nil && access != w.access {
		w.wire.close()
		w.wire = nil
	}
	if w.wire != nil || access == (hostnet.Access{}) {
		return
	}

	opened, err := w.openWire(access)
	if err != nil {
		w.Log.Debug("cannot send probes in a network", "network", w.name, "err", err)
		return
	}
	w.wire, w.access = opened, access
	w.partner, w.unconnected = apiv1.ProbeAddress{}, 0
}

// publish stores the network's health in the table. The caller holds the lock.
func (w *worker) publish() {
	if !w.sampled {
		return
	}
	if w.device == "" {
		w.withdraw()
		return
	}

	part := core.Part{
		Kind: core.NetworkPart, Name: w.name, Device: w.device, Guests: w.users.guests, Replicas: w.users.replicas,
	}
	part.Health, part.Cause = w.judge.verdict()
	switch {
	case part.Health == core.HealthFailed:
		part.Harmed, part.Interrupted = w.harmed(), w.interrupted()
	case part.Cause == silentCause && reported(w.State(), w.Node, w.name).Health.Faulty():
		// The failure is over, but only a healthy report ends it in the cluster's record. The doubt follows.
		part.Health, part.Cause = core.HealthOK, ""
	}
	if w.unreadable && part.Health == core.HealthOK {
		part.Health, part.Cause = core.HealthUnknown, "its bridge cannot be read"
	}
	if part.Cause == silentCause {
		part.Evidence.Code = core.ProbesLost
	}
	w.Health.Set(part)
	w.published = true
}

// withdraw removes the network from the table. The caller holds the lock, or has stopped the worker.
func (w *worker) withdraw() {
	if w.published {
		w.Health.Remove(core.NetworkPart, w.name)
		w.published = false
	}
}

func (w *worker) setUsers(u users) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.paths[anyHost].heard && !slices.Equal(u.running, w.users.running) {
		delete(w.paths, anyHost) // An old broadcast must not confirm a guest that has just started.
	}
	w.users = u
	w.publish()
}

// every calls f immediately and then periodically, until ctx ends. It does not catch up after a delay, because calls in
// quick succession would observe the same moment.
func every(ctx context.Context, interval time.Duration, f func()) {
	for ctx.Err() == nil {
		next := time.After(interval)
		f()
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
}
