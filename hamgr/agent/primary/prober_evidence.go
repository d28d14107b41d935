package primary

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// errInconclusive marks a failed probe that says nothing about the guest, because the fault may lie with its host,
// libvirt, a route or another guest. Such a failure raises the alarm, but never leads to a reset.
var errInconclusive = errors.New("this host could not ask the guest")

func inconclusive(err error) error { return fmt.Errorf("%w: %w", errInconclusive, err) }

// probe asks the guest once, and classifies a failure.
func (j *Job) probe(ctx context.Context, q core.Probe) error {
	if q.Agent {
		return judgeAgent(j.node.Libvirt.ProbeAgent(ctx, j.domain, q.Timeout))
	}
	err := probeNetwork(ctx, j.node, q)
	if err == nil {
		return nil
	}
	stored, _ := j.node.Reached.Load(q.URL)
	working, _ := stored.(route)
	current, routeErr := routeTo(ctx, q)
	return judgeNetwork(err, working, current, routeErr)
}

// judgeAgent accepts only libvirt's own verdict on a configured agent as evidence.
func judgeAgent(err error) error {
	if err == nil || errors.Is(err, virt.ErrNoAgent) && !errors.Is(err, virt.ErrAgentNotConfigured) {
		return err
	}
	return inconclusive(err)
}

// localErrors are the reasons for which this host fails to send a probe at all.
var localErrors = []unix.Errno{
	unix.ENETUNREACH, unix.ENETDOWN, unix.EADDRNOTAVAIL, unix.EADDRINUSE, unix.EACCES, unix.EPERM, unix.EINVAL,
	unix.EMFILE, unix.ENFILE, unix.ENOBUFS, unix.ENOMEM,
}

// judgeNetwork accepts a failure as evidence only if the probe took the route by which it last succeeded.
func judgeNetwork(failure error, working, current route, routeErr error) error {
	errno, _ := errors.AsType[unix.Errno](failure)
	_, unresolved := errors.AsType[*net.DNSError](failure)
	switch {
	case unresolved, slices.Contains(localErrors, errno), working == route{}:
		return inconclusive(failure)
	case routeErr != nil:
		return inconclusive(fmt.Errorf("%w (%w)", failure, routeErr))
	case current != working:
		return inconclusive(fmt.Errorf("%w (the route has changed since the last success)", failure))
	}
	return failure
}

// probeNetwork asks a service, and remembers the route by which it answered.
func probeNetwork(ctx context.Context, n *node.Node, q core.Probe) error {
	if err := Probe(ctx, q); err != nil {
		return err
	}
	if working, err := routeTo(ctx, q); err == nil {
		n.Reached.Store(q.URL, working)
	}
	return nil
}

// route is how this host sends packets to a service.
type route struct {
	target          netip.Addr
	link            int
	source, gateway string
}

// routeTo asks the kernel for the current route. It fails if there is none, or if its gateway is not responding.
func routeTo(ctx context.Context, q core.Probe) (route, error) {
	t, err := probe.Parse(q.URL)
	if err != nil {
		return route{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, q.Timeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", t.Host())
	if err != nil {
		return route{}, err
	}
	slices.SortFunc(addresses, netip.Addr.Compare) // DNS servers rotate them
	for _, address := range addresses {
		var r route
		if r, err = lookUpRoute(address.Unmap()); err == nil {
			return r, nil
		}
	}
	return route{}, err
}

func lookUpRoute(target netip.Addr) (route, error) {
	routes, err := netlink.RouteGetWithOptions(target.AsSlice(), &netlink.RouteGetOptions{Oif: target.Zone()})
	if err != nil {
		return route{}, fmt.Errorf("look up the route to %s: %w", target, err)
	}
	if len(routes) == 0 {
		return route{}, fmt.Errorf("there is no route to %s", target)
	}
	r := routes[0]
	found := route{target, r.LinkIndex, r.Src.String(), r.Gw.String()}
	if r.Gw == nil {
		return found, nil
	}
	neighbours, err := rtnl.NeighList(r.LinkIndex)
	if err != nil {
		return route{}, fmt.Errorf("look up the gateway %s: %w", r.Gw, err)
	}
	down := func(n netlink.Neigh) bool {
		return n.IP.Equal(r.Gw) && n.State&(netlink.NUD_FAILED|netlink.NUD_INCOMPLETE) != 0
	}
	if slices.ContainsFunc(neighbours, down) {
		return route{}, fmt.Errorf("the gateway %s is not responding", r.Gw)
	}
	return found, nil
}

// reachedElsewhere asks the other hosts to probe the service. An answer to one of them shows that the fault lies with
// this host, for example in its firewall. An address that is private to each host may be another guest's there.
func (j *Job) reachedElsewhere(ctx context.Context, o core.Protection) bool {
	const margin = 2 * time.Second
	stored, _ := j.node.Reached.Load(o.Probe.URL)
	working, _ := stored.(route)
	if o.Probe.Agent || o.OwnNetworks != "" || working.target.IsLoopback() {
		return false
	}
	nodes := j.otherHosts()
	ctx, cancel := context.WithTimeout(ctx, o.Probe.Timeout+margin)
	defer cancel()
	answers := hosts.Ask(slices.Collect(maps.Keys(nodes)), func(name string) (struct{}, error) {
		return struct{}{}, j.node.Host(nodes[name]).Probe(ctx, o.Probe)
	})
	for name := range answers {
		j.log.Warn("the guest is not reset, because its probe fails only from this host", "succeeds_from", name)
	}
	return len(answers) > 0
}

// outputWatch notices that a guest's replies are held back because its checkpoints are not being committed.
type outputWatch struct {
	quiet   time.Duration // the longest epoch of a guest that sends nothing
	epochs  uint64
	changed time.Time
}

// stalledAfter is how long a commit must be overdue.
const stalledAfter = 10 * time.Second

// stalled reports whether a commit is overdue, given the current number of committed epochs.
func (w *outputWatch) stalled(o core.Protection, epochs uint64) bool {
	buffered := o.Phase == core.Protected && o.Mode == core.Buffer && !o.Probe.Agent
	if epochs != w.epochs || !buffered || w.changed.IsZero() {
		w.epochs, w.changed = epochs, time.Now()
	}
	return time.Since(w.changed) > max(w.quiet, o.Epoch)+stalledAfter
}
