package programs

import (
	"maps"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Stats returns the statistics of the guests, and of the functions that are serving on this host.
func (f *Functions) Stats() map[string]apiv1.Stats {
	all := f.agent.Stats()
	maps.Copy(all, f.stats())
	return all
}

func (f *Functions) stats() map[string]apiv1.Stats {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]apiv1.Stats{}
	for name, x := range f.all {
		if !x.connected() || !x.last.Serves {
			continue
		}
		s := x.last.Stats
		about := apiv1.FunctionStats{
			Problem: x.problem, Entries: s.Entries, Bytes: s.Bytes, Turns: s.Turns, DelayMS: 1000 * s.Delay.Seconds(),
		}
		if x.address.prefix.IsValid() {
			about.Address = x.address.prefix.String()
		}
		out[name] = apiv1.Stats{
			Session: vnf.Event(x.last.Event) == vnf.Copied, BytesSent: s.Logged, Held: uint64(s.Held),
			Dropped: s.Dropped, Function: &about,
		}
	}
	return out
}

// History returns the recent overhead of a guest or function.
func (f *Functions) History(name string) apiv1.History {
	now := time.Now()
	return history.Merge(now, []apiv1.History{f.agent.History(name), f.hour.Of(name, now)})
}

// measure returns the samples for one step of the history.
func (f *Functions) measure() map[string]history.Sample {
	before := f.measured
	f.measured = f.stats()
	return samplesBetween(before, f.measured)
}

// samplesBetween computes each function's overhead between two measurements. It skips a function that has started or
// restarted in between.
func samplesBetween(before, now map[string]apiv1.Stats) map[string]history.Sample {
	samples := map[string]history.Sample{}
	for name, x := range now {
		if was, known := before[name]; known && x.BytesSent >= was.BytesSent {
			samples[name] = history.Sample{
				Output: float32(x.Function.DelayMS),
				Rate:   float32(x.BytesSent-was.BytesSent) / float32(history.Step.Seconds()),
			}
		}
	}
	return samples
}
