package annex

import (
	"net"
	"testing"
	"time"
)

// TestVM checks the client for VMs. It uses the functions with ordinary maps, which also run on a host of the pair.
func TestVM(t *testing.T) {
	p, err := NewPair()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	vm := VM{Addr: net.IPv4(10, network, 0, masters), InClient: p.clients.Do}
	if took, err := vm.Latency(Monitor, 5); err != nil || len(took) != 5 {
		t.Errorf("got round trips %v and error %v, want samples and no error", took, err)
	}
	if rate, err := vm.Rate(Monitor, 20*time.Millisecond); err != nil || rate <= 0 {
		t.Errorf("got %v packets per second and error %v, want a positive rate", rate, err)
	}
}
