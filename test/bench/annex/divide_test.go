package annex

import (
	"testing"
	"time"
)

// TestDivide checks that new flows reach the second instance, and that no packet reaches an instance without its flow.
func TestDivide(t *testing.T) {
	d, err := Divide(SplitAt+time.Second, 100)
	if err != nil {
		t.Fatal(err)
	}

	if d.Wrong > 0 {
		t.Errorf("got %d misrouted packets, want none", d.Wrong)
	}
	if d.Direct == 0 || d.Detour == 0 {
		t.Errorf("got round trips of %v and %v, want both to be measured", d.Direct, d.Detour)
	}
	if end := d.Moments[len(d.Moments)-1]; end.Flows[1] < 300 || end.Detoured == 0 {
		t.Errorf("got %+v at the end, want flows on both instances", end)
	}
}
