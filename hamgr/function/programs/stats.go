package programs

import (
	"maps"

	"github.com/hamgr/hamgr/hamgr/apiv1"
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
