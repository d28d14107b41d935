package guestnet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

// A healthy network can still miss a guest's backup host, because a round of probes needs only one partner. A worker
// therefore also sends echo requests to the backup hosts of its guests. A switch may filter those, so a missing reply
// only leads to a broadcast, which the other host listens for. A problem is reported when two tests in a row find it.
// Broadcasts may pass through a guest's tap and output buffer, so the guests take turns.

const (
	// pathInterval is the time between two tests.
	pathInterval = 10 * time.Second
	// broadcastInterval replaces pathInterval after a broadcast that has found no problem.
	broadcastInterval = 30 * time.Second
	// pathTimeout bounds the wait for the other hosts' answers.
	pathTimeout = 20 * time.Second

	// anyHost names the path to all other hosts, which is tested while nothing is known to pass in the network.
	anyHost = ""
)

// path is what a worker knows about its connection to another host.
type path struct {
	address        apiv1.ProbeAddress
	next           time.Time // no test is due before then
	heard          bool      // a broadcast has arrived, which ends the tests until the guests change; only for anyHost
	last, reported string    // the problem that the last test has found, and the one that two tests have
}

// Findings says whether other hosts share the networks of a local guest. A text is empty if no problem is known.
type Findings struct {
	Heard   bool   // each of the networks is known to lead out of this host
	Unheard string // why no other host can reach the guest
	Backup  string // what a failover to the backup host would do to the guest
}

// Findings returns the results of the last tests. It sends nothing.
func (m *Monitor) Findings(guest, backup string) Findings {
	m.mu.Lock()
	defer m.mu.Unlock()

	networks := m.attached[guest].networks
	found := Findings{Heard: len(networks) > 0}
	var problems []string
	for _, name := range networks {
		all, toBackup := m.workers[name].pathsTo(guest, backup)
		found.Heard, found.Unheard = found.Heard && all.heard, cmp.Or(found.Unheard, all.reported)
		if backup != anyHost && toBackup.reported != "" && !slices.Contains(problems, toBackup.reported) {
			problems = append(problems, toBackup.reported)
		}
	}
	found.Backup = strings.Join(problems, "; it also ")
	return found
}

// pathsTo returns a guest's paths to anyHost and to one host. The worker is nil if it has not been started yet.
func (w *worker) pathsTo(guest, host string) (all, one path) {
	if w == nil {
		return path{}, path{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.leadsOut() {
		return path{heard: true}, w.paths[host]
	}
	all = w.paths[anyHost]
	all.heard = all.heard && slices.Contains(w.users.running, guest) // It may ask before setUsers has seen its start.
	return all, w.paths[host]
}

// leadsOut reports whether probes or the guests' traffic have passed recently. The caller holds the lock.
func (w *worker) leadsOut() bool { return time.Since(latest(w.probedAt, w.servedAt)) < pathInterval }

// testPaths runs the tests that are due. They share one broadcast, if any of them needs it.
func (w *worker) testPaths(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pathTimeout)
	defer cancel()

	state, next := w.State(), time.Now().Add(broadcastInterval)
	nic, due := w.duePaths(state)
	broadcast := sync.OnceValues(func() ([]apiv1.Bridge, error) { return w.broadcast(ctx, nic) })
	tested := hosts.Ask(slices.Collect(maps.Keys(due)), func(host string) (path, error) {
		p := due[host]
		if host != anyHost && w.reaches(ctx, state.Nodes[host], &p.address) {
			return path{address: p.address}, nil
		}
		bridges, err := broadcast()
		if err == nil && len(bridges) > 0 { // Otherwise, the next guest tries.
			p.next = next
			err = w.askListeners(ctx, state, host, bridges, &p)
		}
		if err != nil {
			w.Log.Debug("cannot test whether a host shares a network", "network", w.name, "host", host, "err", err)
		}
		return p, nil
	})

	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(w.paths, tested)
}

// duePaths returns the paths to test, and an interface to broadcast from. A new path waits for one interval, in which
// the other hosts begin to follow the network. A fault of either host is reported as its health instead, and erases the
// path, so that no finding outlives the repair.
func (w *worker) duePaths(state core.State) (hostnet.NIC, map[string]path) {
	w.mu.Lock()
	defer w.mu.Unlock()

	before, due := w.paths, map[string]path{}
	w.paths = map[string]path{}
	if len(w.users.nics) == 0 || w.judge.cause != "" {
		return hostnet.NIC{}, nil
	}
	for _, host := range append([]string{anyHost}, w.users.backups...) {
		if host == anyHost && w.leadsOut() || reported(state, host, w.name).Health.Faulty() {
			continue
		}
		p, known := before[host]
		w.paths[host] = p
		if known && !p.heard && !time.Now().Before(p.next) {
			due[host] = p
		}
	}
	w.turn++
	return w.users.nics[w.turn%len(w.users.nics)], due
}

// reaches reports whether a host answers an echo request. It asks for the host's address if the known one fails.
func (w *worker) reaches(ctx context.Context, host core.Node, address *apiv1.ProbeAddress) bool {
	if w.ping(ctx, *address) {
		return true
	}
	ask, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	reply, _ := w.Host(host).ProbeNetwork(ask, apiv1.NetworkProbe{Network: w.name}) // A failure yields no address.
	*address = reply.Address
	return w.ping(ctx, *address)
}

// ping sends an echo request, and reports whether it is answered within a round.
func (w *worker) ping(ctx context.Context, to apiv1.ProbeAddress) bool {
	w.mu.Lock()
	used := w.wire
	if used == nil || to.MAC == "" {
		w.mu.Unlock()
		return false
	}
	before := used.echoes(to)
	used.send(to, echoRequest)
	w.mu.Unlock()

	_ = wait.Sleep(ctx, roundInterval)
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wire != nil && w.wire.echoes(to) > before
}

// askListeners asks a backup host, or all other hosts, to listen for the broadcast from some bridges, and records the
// result in the path. Of all other hosts, those that lack such a bridge or do not respond are ignored.
func (w *worker) askListeners(ctx context.Context, s core.State, host string, bridges []apiv1.Bridge, p *path) error {
	q := apiv1.BridgeCheck{Host: w.Node, Bridges: bridges, Hear: true, Backup: host != anyHost}
	ask := func(name string) ([]string, error) { return w.Host(s.Nodes[name]).CompareBridges(ctx, q) }
	if q.Backup {
		problems, err := ask(host)
		if err == nil {
			p.record(strings.Join(problems, "; it also "))
		}
		return err
	}

	sent := bridges[0].MAC != ""
	answers := hosts.Ask(slices.DeleteFunc(s.Hosts(), func(name string) bool { return name == w.Node || !sent }), ask)
	listeners := slices.Collect(maps.Keys(answers))
	p.heard = slices.ContainsFunc(listeners, func(name string) bool { return len(answers[name]) == 0 })
	if p.heard || len(listeners) == 0 {
		p.record("")
	} else {
		p.record(hostnet.Unheard(bridges[0], listeners))
	}
	return nil
}

// record stores the problem that a broadcast has found, which may be empty.
func (p *path) record(problem string) {
	if problem == "" || p.last != "" {
		p.reported = problem
	}
	if p.last = problem; problem != "" {
		p.next = time.Time{}
	}
}
