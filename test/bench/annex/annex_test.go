package annex

import (
	"net"
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	Init()
	os.Exit(m.Run())
}

// TestDivide checks that new flows reach the second instance, and that no packet reaches an instance without its flow.
func TestDivide(t *testing.T) {
	d, err := Divide(SplitAt+time.Second, 100)
	if err != nil {
		t.Fatal(err)
	}
	if end := d.Moments[len(d.Moments)-1]; d.Wrong > 0 || end.Flows[1] < 300 || end.Detoured == 0 || d.Direct == 0 || d.Detour == 0 {
		t.Errorf("got %d misrouted packets, round trips of %v and %v, and %+v at the end; "+
			"want none, both round trips, and flows on both instances", d.Wrong, d.Direct, d.Detour, end)
	}
}

// TestPair checks that each function forwards packets, and that a protected function replicates its state.
func TestPair(t *testing.T) {
	p, err := NewPair()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for _, f := range Functions {
		for _, by := range Protections {
			took, echo, err := p.Latency(f, by, 20)
			if err != nil || len(took) != 20 || len(echo) != 20 {
				t.Errorf("%v, %v: got round trips %v, echoes %v and error %v, want samples and no error", f, by, took, echo, err)
			}
			if each, err := p.Speed(f, by, 20*time.Millisecond); err != nil || each <= 0 {
				t.Errorf("%v, %v: got %v per packet and error %v, want a positive time", f, by, each, err)
			}
		}
		if took, err := ReplayTime(f); err != nil || len(took) != len(Intervals) || took[0] <= 0 {
			t.Errorf("%v: got the replay times %v and error %v, want one for each interval", f, took, err)
		}
	}
}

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
