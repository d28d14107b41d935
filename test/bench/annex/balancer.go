package annex

import (
	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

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
