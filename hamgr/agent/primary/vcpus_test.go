package primary

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestIdleShare(t *testing.T) {
	const ms = time.Millisecond
	var v vcpus
	defer v.close()
	for i := range 2 {
		f, err := os.Create(filepath.Join(t.TempDir(), fmt.Sprint("schedstat", i)))
		if err != nil {
			t.Fatal(err)
		}
		v.schedstat = append(v.schedstat, f)
	}
	now := time.Unix(1000, 0)
	var running, waiting time.Duration
	for _, step := range []struct {
		name                          string
		ran, paused, running, waiting time.Duration // the last two are of the first vCPU
		want                          float64
	}{
		{"the load is unknown at first", time.Second, 0, 10 * ms, 0, 0},
		{"one of two vCPUs is busy, and pauses do not count", 200 * ms, 100 * ms, 200 * ms, 0, 0.5},
		{"a short epoch keeps the previous result", 50 * ms, 10 * ms, 0, 0, 0.5},
		{"short epochs add up", 50 * ms, 10 * ms, 0, 0, 1},
		{"waiting for a CPU is not idle", 200 * ms, 0, 20 * ms, 80 * ms, 0.75},
	} {
		now = now.Add(step.ran + step.paused)
		running, waiting = running+step.running, waiting+step.waiting
		if _, err := v.schedstat[0].WriteAt(fmt.Appendf(nil, "%d %d 7\n", running, waiting), 0); err != nil {
			t.Fatal(err)
		}
		if got := v.idleShare(now, step.paused); math.Abs(got-step.want) > 0.001 {
			t.Errorf("%s: got an idle share of %v, want %v", step.name, got, step.want)
		}
	}
}
