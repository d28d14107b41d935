package vnf

import (
	"bytes"
	"testing"
	"time"
)

// TestOutputWithoutLease checks that packets that wait for the lease keep their order, and do not delay packets that
// need no lease.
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
		t.Errorf("got %q without a lease, want be", &sent)
	}
	o.acknowledge(1, forever)
	if ask := o.release(); ask || sent.String() != "beacdf" {
		t.Errorf("%q have left, and the lease is asked for: %v", &sent, ask)
	}
}

// TestNoScanWithoutLease checks that the cost of a packet does not grow with the queue. A scan would find the planted
// packet and send it.
func TestNoScanWithoutLease(t *testing.T) {
	var sent bytes.Buffer
	o := output{to: &sent, start: time.Now(), acked: 1}
	o.add(0, [][]byte{{'a'}}, nil)
	o.release()
	o.ready = append(o.ready, outputItem{packet: []byte("planted")})
	o.add(1, [][]byte{{'b'}}, nil)
	o.release()
	if sent.String() != "a" {
		t.Errorf("got %q, want a", &sent)
	}
}

// BenchmarkOutputWithoutLease measures the cost of a packet while the queue is full.
func BenchmarkOutputWithoutLease(b *testing.B) {
	o := output{start: time.Now(), acked: 1}
	o.add(1, make([][]byte, maxHeld), nil)
	for b.Loop() {
		o.release()
	}
}
