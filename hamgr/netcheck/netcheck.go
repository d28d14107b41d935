// Package netcheck diagnoses the network between the nodes. It checks that hamgr's port is open for TCP and UDP, in
// both directions and on both paths, that full-size packets arrive, and that each node has a stable address.
//
//	netcheck.go  probes the other nodes, and collects their reports
//	watch.go     repeats the probes on the leader, for alarms
//	judge.go     turns the reports into faults and advice, without I/O
//	address.go   finds the stable addresses of a host
//	bond.go      compares the host's bonds with the heartbeat timeout
//
// Package reach sends the UDP probes. Watch is the only long-lived goroutine.
package netcheck

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/detector/reach"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// probeTimeout bounds a node's probes. It is longer than the timeout of a TCP connection attempt.
	probeTimeout = 2500 * time.Millisecond
	// surveyTimeout bounds the wait for another node's report, which includes its probes.
	surveyTimeout = 3 * time.Second
)

// Network runs the checks of one node. All exported fields must be set.
type Network struct {
	Node     string
	Endpoint *transport.Endpoint
	State    func() core.State
	Host     func(core.Node) hosts.Host
	Heard    func() map[string]detector.PeerStatus // the state of the other nodes, according to their heartbeats

	Heartbeat config.Heartbeat // this node's settings

	faults atomic.Pointer[[]core.Unfit] // Watch's confirmed result; nil unless this node is the leader
}

// Answers reports whether an address belongs to a node, and may therefore probe this one. See detector.Config.
func (n *Network) Answers(from netip.Addr) bool {
	s, text := n.State(), from.String()
	for _, other := range s.Nodes {
		if other.Addr == text || other.Second == text {
			return true
		}
	}
	return slices.Contains(slices.Collect(maps.Values(s.Managers)), text)
}

// Paths probes the paths to the given nodes, or to all other nodes if none are given. It implements hosts.Network.
// The result is ordered by destination, with the first path before the second.
func (n *Network) Paths(ctx context.Context, to []string) (apiv1.Paths, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nodes := n.State().Nodes
	p := apiv1.Paths{From: n.Node, To: []apiv1.Path{}}
	if addr, err := netip.ParseAddr(n.Endpoint.Addr); err == nil {
		if err := CheckAddress(addr); err != nil {
			p.Address = err.Error()
		}
	}

	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if name == n.Node || len(to) > 0 && !slices.Contains(to, name) {
			continue
		}
		p.To = append(p.To, apiv1.Path{To: name})
		if nodes[n.Node].Second != "" && nodes[name].Second != "" {
			p.To = append(p.To, apiv1.Path{To: name, Second: true})
		}
	}

	var all sync.WaitGroup
	for i, path := range p.To {
		from, at := n.Endpoint.Addr, nodes[path.To].Addr
		if path.Second {
			from, at = nodes[n.Node].Second, nodes[path.To].Second
		}
		all.Go(func() { n.probe(ctx, &p.To[i], from, at) })
	}
	all.Wait()
	return p, nil
}

// probe tests one path, and stores the results in p. The second path carries only UDP.
func (n *Network) probe(ctx context.Context, p *apiv1.Path, from, to string) {
	var tcp sync.WaitGroup
	if !p.Second {
		tcp.Go(func() { p.TCP, p.Identity = n.connect(ctx, to) })
	}
	defer tcp.Wait()
	own, err := netip.ParseAddr(from)
	other, err2 := netip.ParseAddr(to)
	if errors.Join(err, err2) != nil {
		return
	}
	r, err := reach.Ask(ctx, own, netip.AddrPortFrom(other, uint16(n.Endpoint.Port)), n.Endpoint.Identity.Heartbeats)
	p.Device, p.MTU, p.Most = r.Device, r.MTU, r.Most
	p.Lossy = err != nil && r.Most > 0 && r.Most < r.MTU
}

// connect opens a TLS connection to a node. It returns the text of a TCP error or of a certificate error.
func (n *Network) connect(ctx context.Context, addr string) (tcp, identity string) {
	conn, err := n.Endpoint.Dial(ctx, transport.API, addr)
	if err == nil {
		conn.Close()
		return "", ""
	}
	if _, unreached := errors.AsType[*net.OpError](err); unreached {
		return err.Error(), ""
	}
	if _, other := errors.AsType[*tls.CertificateVerificationError](err); other {
		return "", err.Error()
	}
	return "", "" // The port is open. The UDP probes detect MTU problems, and other errors are not network faults.
}

// Check returns the results of hamgr check for the network between this node and the others.
func (n *Network) Check(ctx context.Context) []apiv1.CheckResult {
	addr := n.Endpoint.Addr
	return slices.Concat(n.survey(ctx, []string{n.Node}).rows(), checkLease(addr), CheckBonds(addr, n.Heartbeat))
}

// survey probes all other nodes, and asks each of them to probe the nodes in about, or all nodes if about is nil.
func (n *Network) survey(ctx context.Context, about []string) survey {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	st := n.State()
	s := survey{self: n.Node, port: n.Endpoint.Port, nodes: st.Nodes, heard: n.Heard(), outdated: map[string]bool{}}
	s.parts = st.Parts
	var errs map[string]error
	s.reports, errs = wait.All(slices.Collect(maps.Keys(st.Nodes)), func(name string) (apiv1.Paths, error) {
		if name == n.Node {
			return n.Paths(ctx, nil)
		}
		return n.Host(st.Nodes[name]).Paths(ctx, about)
	})
	for name, err := range errs {
		if apiv1.AsError(err).Code == apiv1.CodeNotFound {
			s.outdated[name] = true
		}
	}
	return s
}
