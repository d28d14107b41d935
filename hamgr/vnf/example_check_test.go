package vnf_test

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// checked handles a packet with the same transaction that the lease server runs for a request.
type checked struct{ Leases }

func (c *checked) Packet(t vnf.Turn, client []byte) {
	t.Send([]byte(c.lease(t, string(client)).String()))
}

func TestLeases(t *testing.T) {
	requests := [][]byte{[]byte("laptop"), []byte("phone"), []byte("laptop")}
	vnf.Check(t, func() vnf.Handler { return new(checked) }, requests)
}
