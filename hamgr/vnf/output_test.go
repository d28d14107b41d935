package vnf

import (
	"bytes"
	"testing"
	"time"
)

// TestOutputWithoutLease: packets that wait for the lease keep their order, and hold up none that needs no lease.
func TestOutputWithoutLease(t *testing.T) {
	var sent bytes.Buffer
	o := output{to: &sent, start: time.Now(), acked: 1}
	for i, needs := range []uint64{1, 0, 1, 1, 0, 1} {
		o.add(needs, [][]byte{{'a' + byte(i)}}, nil)
		if !o.release() {
			t.Errorf("packet %d: nobody asks for the lease", i)
		}
	}
	if sent.String() != "be" {
		t.Errorf("%q left without a lease", &sent)
	}
	o.acknowledge(1, forever)
	if ask := o.release(); ask || sent.String() != "beacdf" {
		t.Errorf("%q have left, and the lease is asked for: %v", &sent, ask)
	}
}

// BenchmarkOutputWithoutLease is the cost of a packet while as many wait as may.
func BenchmarkOutputWithoutLease(b *testing.B) {
	o := output{start: time.Now(), acked: 1}
	o.add(1, make([][]byte, maxHeld), nil)
	for b.Loop() {
		o.release()
	}
}
