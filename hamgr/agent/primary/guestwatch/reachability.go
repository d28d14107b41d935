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
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// reachInterval is how often the guest's connection to the network is checked.
const reachInterval = 5 * time.Second

// Reachability notices when a guest is cut off from its network, or would be after a failover. It examines only the
// guest's own interfaces. Package guestnet tests the networks, once for all guests.
type Reachability struct {
	node    *node.Node
	domain  string
	log     *slog.Logger
	problem atomic.Value // a string; empty if no problem is known
	unknown atomic.Bool  // the last check could not be completed
	backup  atomic.Pointer[backupFinding]
}

// backupFinding says why the guest would be unreachable on a host. problem is empty if no reason is known.
type backupFinding struct{ host, problem string }

// NewReachability returns the network check of a guest.
func NewReachability(host *node.Node, guest string, log *slog.Logger) *Reachability {
	return &Reachability{node: host, domain: guest, log: log}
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

		now, err := r.checkReach(ctx, &w, o)
		switch {
		case err != nil:
			r.log.Debug("could not check whether the guest is reachable", "err", err)
		case now == last:
			r.problem.Store(now)
		}

		last = now
	}
}

// reachWatch is the state of Run.
type reachWatch struct {
	hostnet.Reach        // its Guest is empty until the first check
	generation    uint64 // the generation in which the interfaces were listed
	confirmed     bool   // the guest's networks have led out of this host, or the guest has received traffic

	disabled map[string]bool // the links that were down when the interfaces were listed
	failing  bool            // the last check found a problem, which a changed definition may explain
}

func (w *reachWatch) close() {
	w.Close()
	*w = reachWatch{}
}

// checkReach returns the reason why the guest is unreachable, or "" if none is known.
func (r *Reachability) checkReach(ctx context.Context, w *reachWatch, p core.Protection) (_ string, err error) {
	defer func() { r.unknown.Store(err != nil) }()
	disabled := virt.DisabledLinks(r.domain)
	if w.Guest == "" || w.generation != p.Generation || w.failing || !maps.Equal(w.disabled, disabled) {
		ask, cancel := context.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		nics, err := r.node.Libvirt.ConnectedNICs(ask, r.domain)
		if err != nil {
			return "", err
		}
		if w.Guest == "" || !slices.Equal(w.NICs, nics) {
			w.close()
			w.Reach = hostnet.Reach{Guest: r.domain, NICs: nics, Links: r.node.Links}
		}
		w.generation, w.disabled = p.Generation, disabled
	}

	now, err := w.Look(ctx, disabled)
	w.failing = now != ""
	found := r.node.Networks(r.domain, p.Backup)
	r.backup.Store(&backupFinding{p.Backup, found.Backup})
	w.confirmed = w.confirmed || found.Heard || w.Proven()
	if w.confirmed {
		return now, err
	}
	return cmp.Or(now, found.Unheard), err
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

// BackupProblem returns why the guest would be unreachable after a failover to a host, or "" if no reason is known.
func (r *Reachability) BackupProblem(host string) string {
	if f := r.backup.Load(); f != nil && f.host == host && f.problem != "" && r.hostFault(host) == "" {
		return "a failover to " + host + " " + f.problem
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
