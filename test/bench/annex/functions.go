package annex

import (
	"math/rand/v2"
	"net/netip"
	"sync"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Function is a network function to measure. Each has a different kind of state (clause 5.2).
type Function int

// The functions.
const (
	NAT      Function = iota // hamgr-nat, which has state for each flow
	Monitor                  // counts traffic by network, so many flows share its state
	Balancer                 // reads a list of servers that an operator writes, and tracks flows
)

// Functions lists all functions.
var Functions = []Function{NAT, Monitor, Balancer}

func (f Function) String() string { return []string{"NAT", "monitor", "load balancer"}[f] }

var (
	outside = [4]byte{198, 51, 100, 7}
	inside  = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	servers = []nat.Endpoint{
		{Addr: [4]byte{10, 1, 0, 1}, Port: 80}, {Addr: [4]byte{10, 1, 0, 2}, Port: 80}, {Addr: [4]byte{10, 1, 0, 3}, Port: 80},
	}
)

func (f Function) handler() vnf.Handler {
	return []vnf.Handler{&nat.NAT{Outside: outside, Inside: inside}, &monitor{}, &balancer{}}[f]
}

// configure sets the initial state, as an operator would.
func configure(side *vnf.Function, state vnf.Handler) error {
	b, ok := state.(*balancer)
	if !ok {
		return nil
	}
	return side.Do(func(t vnf.Turn) {
		for i, s := range servers {
			b.servers.Put(t, uint8(i), s)
		}
	})
}

type monitor struct {
	networks vnf.Table[[3]byte, traffic3]
}

// traffic3 counts the traffic from a network of 256 addresses.
type traffic3 struct{ Packets, Bytes uint64 }

func (c *traffic3) count(b []byte) {
	c.Packets++
	c.Bytes += uint64(len(b))
}

func networkOf(p nat.Packet) [3]byte { a := p.End(nat.Source).Addr; return [3]byte(a[:]) }

func (m *monitor) Packet(t vnf.Turn, b []byte) {
	p := nat.Packet(b)
	if !p.OK() {
		return
	}
	c, _ := m.networks.Get(t, networkOf(p))
	c.count(b)
	m.networks.Put(t, networkOf(p), c)
	t.Send(b)
}

type balancer struct {
	servers vnf.Table[uint8, nat.Endpoint]
	flows   vnf.Table[nat.Endpoint, nat.Endpoint]
}

func (l *balancer) Packet(t vnf.Turn, b []byte) {
	p := nat.Packet(b)
	if !p.OK() {
		return
	}
	client := p.End(nat.Source)
	server, ok := l.flows.Get(t, client)
	if !ok {
		server, _ = l.servers.Get(t, uint8(t.Rand()%uint64(l.servers.Len(t))))
		l.flows.Put(t, client, server)
	}
	p.SetEnd(nat.Destination, server)
	t.Send(b)
}

// plain returns the same function with ordinary maps, which are not replicated. The result modifies its packet, and is
// safe for concurrent use.
func (f Function) plain() func(p nat.Packet) {
	var mu sync.Mutex
	ports, owners := map[nat.Endpoint]uint16{}, map[uint16]nat.Endpoint{}
	networks, flows := map[[3]byte]traffic3{}, map[nat.Endpoint]nat.Endpoint{}
	do := map[Function]func(p nat.Packet){
		NAT: func(p nat.Packet) {
			from := p.End(nat.Source)
			port, ok := ports[from]
			for !ok {
				port = uint16(rand.Uint32())
				if _, taken := owners[port]; !taken {
					ports[from], owners[port], ok = port, from, true
				}
			}
			p.SetEnd(nat.Source, nat.Endpoint{Addr: outside, Port: port})
		},
		Monitor: func(p nat.Packet) {
			c := networks[networkOf(p)]
			c.count(p)
			networks[networkOf(p)] = c
		},
		Balancer: func(p nat.Packet) {
			from := p.End(nat.Source)
			server, ok := flows[from]
			if !ok {
				server = servers[rand.IntN(len(servers))]
				flows[from] = server
			}
			p.SetEnd(nat.Destination, server)
		},
	}[f]
	return func(p nat.Packet) {
		if p.OK() {
			mu.Lock()
			do(p)
			mu.Unlock()
		}
	}
}
