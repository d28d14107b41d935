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
	"time"

	"github.com/hamgr/hamgr/detector/reach"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// probeTimeout bounds a node's probes. It is longer than the timeout of a TCP connection attempt.
const probeTimeout = 2500 * time.Millisecond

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
	p := apiv1.Paths{From: n.Node, To: []apiv1.Path{}, NoFallback: n.NoDetour}
	addresses, _ := localAddresses() // CheckAddress reports the error.
	p.Bonded = onBond(sysNet, addresses, n.Endpoint.Addr)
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
	p.Fallbacks = map[string]apiv1.Fallback{}
	for name, s := range n.Detour.Status() {
		p.Fallbacks[name] = describeDetour(s)
	}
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
