package guestwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// errInconclusive marks a failed probe that says nothing about the guest, because the fault may lie with its host,
// libvirt, a route or another guest. Such a failure raises the alarm, but never leads to a reset.
var errInconclusive = errors.New("this host could not ask the guest")

func inconclusive(err error) error { return fmt.Errorf("%w: %w", errInconclusive, err) }

var errAgentNeverSeen = errors.New("its agent has never responded on this host")

// agentOf is the key in node.Node.Reached for the agent of the guest with this UUID.
type agentOf string

// probeTarget runs the probes of one guest.
type probeTarget struct {
	node         *node.Node
	domain, uuid string
	log          *slog.Logger
}

// probe asks the guest once, and classifies a failure.
func (p probeTarget) probe(ctx context.Context, q core.Probe) error {
	if q.Agent {
		return p.judgeAgent(p.node.Libvirt.ProbeAgent(ctx, p.domain, q.Timeout))
	}
	err := probeNetwork(ctx, p.node, q)
	working := p.workingRoute(q.URL)
	if err == nil {
		return nil
	}
	current, routeErr := routeTo(ctx, q)
	return judgeNetwork(err, working, current, routeErr)
}

// workingRoute returns the route by which the guest last responded at a URL. It claims a new success for this guest,
// so that the success does not count for a later guest with the same address.
func (p probeTarget) workingRoute(url string) route {
	own := [2]string{p.uuid, url}
	if latest, found := p.node.Reached.LoadAndDelete(url); found {
		p.node.Reached.Store(own, latest)
	}
	stored, _ := p.node.Reached.Load(own)
	working, _ := stored.(route)
	return working
}

// judgeAgent accepts a failure as evidence only if it is libvirt's own verdict on an agent that has responded before.
func (p probeTarget) judgeAgent(err error) error {
	_, responded := p.node.Reached.Load(agentOf(p.uuid))
	switch {
	case err == nil:
		p.node.Reached.Store(agentOf(p.uuid), true)
	case !errors.Is(err, virt.ErrNoAgent), errors.Is(err, virt.ErrAgentNotConfigured):
		return inconclusive(err)
	case !responded:
		return inconclusive(errAgentNeverSeen)
	}
	return err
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

// reachedElsewhere asks the other hosts to probe the service. An answer to one of them shows that the fault lies with
// this host, for example in its firewall. An address that is private to each host may be another guest's there.
func (p probeTarget) reachedElsewhere(ctx context.Context, o core.Protection) bool {
	const margin = 2 * time.Second
	working := p.workingRoute(o.Probe.URL)
	if o.Probe.Agent || o.OwnNetworks != "" || working.target.IsLoopback() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, o.Probe.Timeout+margin)
	defer cancel()
	s := p.node.Cluster.State()
	others := slices.DeleteFunc(s.Hosts(), func(name string) bool { return name == p.node.Name })
	answers := hosts.Ask(others, func(name string) (struct{}, error) {
		return struct{}{}, p.node.Host(s.Nodes[name]).Probe(ctx, o.Probe)
	})
	for name := range answers {
		p.log.Warn("the guest is not reset, because its probe fails only from this host", "succeeds_from", name)
	}
	return len(answers) > 0
}
