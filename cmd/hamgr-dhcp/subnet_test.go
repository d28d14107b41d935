package main

import (
	"math"
	"net/netip"
	"slices"
	"testing"
)

func TestPoolAddressVisitsEachAddressOnce(t *testing.T) {
	n := Subnet{pool: []netip.Addr{
		netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3"),
	}}
	for _, start := range []uint32{0, math.MaxInt32, math.MaxInt32 + 1, math.MaxUint32} {
		var got []netip.Addr
		for i := range n.pool {
			got = append(got, n.poolAddress(start, i))
		}
		slices.SortFunc(got, netip.Addr.Compare)
		if !slices.Equal(got, n.pool) {
			t.Errorf("from %d: got %v, want %v", start, got, n.pool)
		}
	}
}
