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

// TestDivide: new flows go to the second instance, and no packet to one that does not know its flow.
func TestDivide(t *testing.T) {
	d, err := Divide(SplitAt+time.Second, 100)
	if err != nil {
		t.Fatal(err)
	}
	if end := d.Moments[len(d.Moments)-1]; d.Wrong > 0 || end.Flows[1] < 300 || end.Detoured == 0 || d.Direct == 0 || d.Detour == 0 {
		t.Errorf("%d packets without their flow's state; round trips %v, %v; at the end %+v", d.Wrong, d.Direct, d.Detour, end)
	}
}

// TestPair: packets go through all functions, and their state to the other host if they are protected.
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
				t.Errorf("%v, %v: %v, %v, %v", f, by, took, echo, err)
			}
			if each, err := p.Speed(f, by, 20*time.Millisecond); err != nil || each <= 0 {
				t.Errorf("%v, %v: %v for each packet, %v", f, by, each, err)
			}
		}
		if took, err := ReplayTime(f); err != nil || len(took) != len(Intervals) || took[0] <= 0 {
			t.Errorf("%v: replay takes %v, %v", f, took, err)
		}
	}
}

// TestVM: the client of a VM gets its packets back from the functions with ordinary maps, which a host of the pair has, too.
func TestVM(t *testing.T) {
	p, err := NewPair()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	vm := VM{Addr: net.IPv4(10, network, 0, masters), InClient: p.clients.Do}
	if took, err := vm.Latency(Monitor, 5); err != nil || len(took) != 5 {
		t.Errorf("round trips %v, %v", took, err)
	}
	if rate, err := vm.Rate(Monitor, 20*time.Millisecond); err != nil || rate <= 0 {
		t.Errorf("%v packets a second, %v", rate, err)
	}
}
