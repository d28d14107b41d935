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
	if end := d.Moments[len(d.Moments)-1]; d.Wrong > 0 || end.Flows[1] < 300 || end.Detoured == 0 || d.Direct == 0 || d.Detour == 0 {
		t.Errorf("got %d misrouted packets, round trips of %v and %v, and %+v at the end; "+
			"want none, both round trips, and flows on both instances", d.Wrong, d.Direct, d.Detour, end)
	}
}
