package annex

import (
	"math/rand/v2"
	"sync"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
)

// plain returns the same function with ordinary maps, which are not replicated. The result modifies its packet, and is
// safe for concurrent use.
func (f Function) plain() func(p nat.Packet) {
	var mu sync.Mutex
	ports, owners := map[nat.Endpoint]uint16{}, map[uint16]nat.Endpoint{}
	networks, flows := map[[3]byte]networkTraffic{}, map[nat.Endpoint]nat.Endpoint{}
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
