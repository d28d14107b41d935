package guestwatch

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// reachInterval is how often the guest's connection to the network is checked.
	reachInterval = 5 * time.Second
	// broadcastTestInterval is how often the other hosts are asked to listen for test packets, as long as the guest has
	// received nothing.
	broadcastTestInterval = 30 * time.Second
	// broadcastTestTimeout bounds the wait for their replies.
	broadcastTestTimeout = 20 * time.Second
)

// Reachability notices when a guest is cut off from its network.
type Reachability struct {
	node    *node.Node
	domain  string
	log     *slog.Logger
	problem atomic.Value // a string; empty if no problem is known
	unknown atomic.Bool  // the last check could not be completed

	backup    backupNetwork
	namedNICs func(context.Context) ([]virt.NIC, error)
}

// NewReachability returns the network check of a guest.
func NewReachability(host *node.Node, guest string, log *slog.Logger) *Reachability {
	r := &Reachability{node: host, domain: guest, log: log}
	r.namedNICs = r.inspectNICs
	return r
}

// Run checks that the guest is connected to its network, for as long as it runs on this host. It repairs
// nothing, because a disconnection may be intentional.
//
// A problem is reported only if two consecutive checks find it, so a restart of the host's network raises no alarm. The
// first check is delayed, because a restored guest first receives its replayed packets.
func (r *Reachability) Run(ctx context.Context) {
	var w reachWatch
	defer w.close()

	for last := ""; wait.Sleep(ctx, reachInterval) == nil; {
		o, runs := runsHere(r.node, r.domain)
		if !runs || r.hostFault(r.node.Name) != "" {
			w.close()
			r.problem.Store("")
			last = ""
			continue
		}

		now, err := r.checkReach(ctx, &w, o.Generation)
		switch {
		case err != nil:
			r.log.Debug("could not check whether the guest is reachable", "err", err)
		case now == last:
			r.problem.Store(now)
		}

		last = now
		if err == nil && now == "" { // Otherwise the probes would not leave this host.
			r.checkBackupHost(ctx, o, w.NICs, time.Now())
		}
	}
}

// reachWatch is the state of Run.
type reachWatch struct {
	hostnet.Reach        // its Guest is empty until the first check
	generation    uint64 // the generation in which the interfaces were listed
	confirmed     bool   // another host has received a test packet, or the guest has received traffic
	problem       string // why the last broadcast test failed
	lastTest      time.Time

	disabled map[string]bool // the links that were down when the interfaces were listed
	failing  bool            // the last check found a problem, which a changed definition may explain
}

func (w *reachWatch) close() {
	w.Close()
	*w = reachWatch{}
}

// checkReach returns the reason why the guest is unreachable, or "" if none is known.
func (r *Reachability) checkReach(ctx context.Context, w *reachWatch, generation uint64) (_ string, err error) {
	defer func() { r.unknown.Store(err != nil) }()
	disabled := virt.DisabledLinks(r.domain)
	if w.Guest == "" || w.generation != generation || w.failing || !maps.Equal(w.disabled, disabled) {
		ask, cancel := context.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		nics, err := r.node.Libvirt.ConnectedNICs(ask, r.domain)
		if err != nil {
			return "", err
		}
		if w.Guest == "" || !slices.Equal(w.NICs, nics) {
			w.close()
			w.Reach, w.lastTest = hostnet.Reach{Guest: r.domain, NICs: nics, Links: r.node.Links}, time.Now()
		}
		w.generation, w.disabled = generation, disabled
	}

	now, err := w.Look(ctx, disabled)
	w.failing = now != ""
	switch {
	case err != nil || now != "":
		return now, err
	case w.Proven():
		w.confirmed, w.problem = true, ""
	case !w.confirmed && time.Since(w.lastTest) >= broadcastTestInterval:
		w.confirmed, w.problem = r.testBroadcasts(ctx, w.NICs)
		w.lastTest = time.Now()
	}
	return w.problem, nil
}

// testBroadcasts sends test packets on the guest's bridges, and asks the other hosts whether they receive them. If none
// does, it describes the problem. Hosts that lack such a bridge or do not respond are ignored.
func (r *Reachability) testBroadcasts(ctx context.Context, nics []virt.NIC) (confirmed bool, problem string) {
	ctx, cancel := context.WithTimeout(ctx, broadcastTestTimeout)
	defer cancel()
	bridges, err := hostnet.Probe(context.WithoutCancel(ctx), nics)
	if err != nil || len(bridges) == 0 {
		return false, ""
	}
	q := apiv1.BridgeCheck{Host: r.node.Name, Bridges: bridges, Hear: true}
	problems := askOtherHosts(r.node, func(h hosts.Host) ([]string, error) { return h.CompareBridges(ctx, q) })
	unreached := slices.Sorted(maps.Keys(problems))
	confirmed = slices.ContainsFunc(unreached, func(name string) bool { return len(problems[name]) == 0 })
	if confirmed || len(unreached) == 0 {
		return confirmed, ""
	}
	return false, hostnet.Unheard(bridges, unreached)
}

// hostFault describes a failed network that the guest or its replica uses on a host, or returns "". The cluster reports
// such a fault once for all guests.
func (r *Reachability) hostFault(host string) string {
	for _, part := range r.node.Cluster.State().Parts[host] {
		used := slices.Contains(part.Guests, r.domain) || slices.Contains(part.Replicas, r.domain)
		if part.Kind == core.NetworkPart && part.Health.Faulty() && used {
			return part.Describe(host)
		}
	}
	return ""
}

// Problem returns the reported reason why the guest is unreachable, or "" if there is none or it is a hostFault.
func (r *Reachability) Problem() string {
	if why, _ := r.problem.Load().(string); why != "" && r.hostFault(r.node.Name) == "" {
		return "on " + r.node.Name + ", " + why
	}
	return ""
}

// Doubt is like Problem, but also reports a hostFault, and a check that failed, as it does while Open vSwitch is down.
func (r *Reachability) Doubt() string {
	if r.unknown.Load() {
		return "its network could not be checked"
	}
	return cmp.Or(r.hostFault(r.node.Name), r.Problem())
}
