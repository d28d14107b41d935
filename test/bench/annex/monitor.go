package annex

import (
	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

type monitor struct {
	networks vnf.Table[[3]byte, networkTraffic]
}

// networkTraffic counts the traffic from a network of 256 addresses.
type networkTraffic struct{ Packets, Bytes uint64 }

func (c *networkTraffic) count(b []byte) {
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
