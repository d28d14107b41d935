// Package netcheck looks at the network between the nodes: is hamgr's port open for TCP and UDP, in both directions and on both paths, do packets of all sizes arrive, and
// does a node keep the address at which others reach it?
//
//	netcheck.go  what one node finds out, and has others find out
//	judge.go     what is wrong by that, and what helps; pure
//	watch.go     the leader's look at all nodes now and then, for alarms
//	address.go   which addresses a host keeps
//
// Datagrams are those of package reach. Watch is the only goroutine that stays.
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
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/transport"
)

const (
	// lookTimeout is what a node gets to look at others: more than a connection takes that fails.
	lookTimeout = 2500 * time.Millisecond
	// askTimeout is for its answer, too.
	askTimeout = 3 * time.Second
)

// Network is how one node looks at it. What is not said to be optional must be set.
type Network struct {
	Node     string
	Endpoint *transport.Endpoint
	State    func() core.State
	Host     func(core.Node) hosts.Host
	Heard    func() map[string]detector.PeerStatus // what heartbeats say of other nodes

	faults atomic.Pointer[[]core.Unfit] // what the last looks of Watch have found; nil: nothing is known, as another node leads
}

// Answers says whether an address is that of a node, which may ask what gets through (detector.Config).
func (n *Network) Answers(from netip.Addr) bool {
	s, text := n.State(), from.String()
	for _, addr := range s.Managers {
		if addr == text {
			return true
		}
	}
	for _, other := range s.Nodes {
		if other.Addr == text || other.Second == text {
			return true
		}
	}
	return false
}

// Paths is hosts.Host's.
func (n *Network) Paths(ctx context.Context, to []string) (apiv1.Paths, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	nodes := n.State().Nodes
	p := apiv1.Paths{From: n.Node, To: []apiv1.Path{}}
	if addr, err := netip.ParseAddr(n.Endpoint.Addr); err == nil {
		if err := CheckAddress(addr); err != nil {
			p.Address = err.Error()
		}
	}
	var mu sync.Mutex // guards p.To
	var all sync.WaitGroup
	look := func(path apiv1.Path, from, at string) {
		all.Go(func() {
			n.look(ctx, &path, from, at)
			mu.Lock()
			defer mu.Unlock()
			p.To = append(p.To, path)
		})
	}
	for name, other := range nodes {
		if name == n.Node || len(to) > 0 && !slices.Contains(to, name) {
			continue
		}
		look(apiv1.Path{To: name}, n.Endpoint.Addr, other.Addr)
		if second := nodes[n.Node].Second; second != "" && other.Second != "" {
			look(apiv1.Path{To: name, Second: true}, second, other.Second)
		}
	}
	all.Wait()
	slices.SortFunc(p.To, cmpPath)
	return p, nil
}

// look completes a path.
func (n *Network) look(ctx context.Context, p *apiv1.Path, from, to string) {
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
	r, _ := reach.Ask(ctx, own, netip.AddrPortFrom(other, uint16(n.Endpoint.Port)), n.Endpoint.Identity.Heartbeats)
	p.Device, p.MTU, p.Most = r.Device, r.MTU, r.Most
}

// connect says why there is no connection to a node, or why the other end is not that node.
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
	return "", "" // it is open, and what is wrong is no matter of the network, or of the size of packets
}

// Check is the part of hamgr check about the network between this node and the others.
func (n *Network) Check(ctx context.Context) []apiv1.CheckResult {
	return append(n.survey(ctx, []string{n.Node}).rows(), checkLease(n.Endpoint.Addr)...)
}

// survey asks this node about all others, and these about some nodes; nil: about all.
func (n *Network) survey(ctx context.Context, about []string) survey {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	st := n.State()
	s := survey{self: n.Node, port: n.Endpoint.Port, nodes: st.Nodes, heard: n.Heard(), reports: map[string]apiv1.Paths{}, older: map[string]bool{}}
	type answer struct {
		paths apiv1.Paths
		err   error
	}
	for name, a := range hosts.Ask(slices.Collect(maps.Keys(st.Nodes)), func(name string) (a answer, _ error) {
		if name == n.Node {
			a.paths, a.err = n.Paths(ctx, nil)
		} else {
			a.paths, a.err = n.Host(st.Nodes[name]).Paths(ctx, about)
		}
		return a, nil
	}) {
		if a.err == nil {
			s.reports[name] = a.paths
		} else if apiv1.AsError(a.err).Code == apiv1.CodeNotFound {
			s.older[name] = true
		}
	}
	return s
}
