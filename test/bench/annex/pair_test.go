package annex

import (
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	Init()
	os.Exit(m.Run())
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
				t.Errorf("%v, %v: got round trips %v, echoes %v and error %v, want samples and no error",
					f, by, took, echo, err)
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
