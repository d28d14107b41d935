package programs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/internal/hostcall"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// The agent answers queries about guests only. The methods here answer them for functions, and pass all others on.

// Domain describes a guest or, if there is none with that name, a function as if it were a guest.
func (f *Functions) Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error) {
	d, err := f.agent.Domain(ctx, name, index)
	if x := f.status(name); x != nil && errors.Is(err, apiv1.ErrNoDomain) {
		return apiv1.DomainInfo{
			Name: name, UUID: UUID(name), Function: true, Running: true, State: "running", Serves: x.Serves,
			MemoryBytes: uint64(x.Stats.Bytes), Problems: []string{}, SlowDevices: []core.SlowDevice{},
		}, nil
	}
	return d, err
}

// Definition returns only a placeholder for a function, because the host starts its program, not hamgr.
func (f *Functions) Definition(ctx context.Context, name string) (string, error) {
	if f.status(name) != nil {
		return "the network function " + name, nil
	}
	return f.agent.Definition(ctx, name)
}

// Needs returns what a backup host must provide. For a function, that is its program's latest status.
func (f *Functions) Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error) {
	if x := f.status(name); x != nil {
		return apiv1.GuestNeeds{Domain: name, UUID: UUID(name), Function: x}, nil
	}
	return f.agent.Needs(ctx, name, copyShared)
}

// CanTake returns an error if this host cannot be the backup host of a guest or function.
func (f *Functions) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	if g.Function == nil {
		return f.agent.CanTake(ctx, g)
	}
	return hosts.Refused(f.checkProgram(g.Domain, *g.Function))
}

// Assess returns what keeps this host from being the backup host of a guest or function, or else what would differ here.
func (f *Functions) Assess(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
	if g.Function == nil {
		return f.agent.Assess(ctx, g)
	}
	return hostcall.FindingsOf(f.Differences(ctx, g))
}

// Differences returns the error of CanTake, or the differences that do not prevent a failover.
func (f *Functions) Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error) {
	if g.Function == nil {
		return f.agent.Differences(ctx, g)
	}
	err := f.CanTake(ctx, g)
	here := f.status(g.Domain)
	if err == nil && g.Function.Certificate != "" && here != nil && here.Version != g.Function.Version {
		return []string{"runs another version of the program of " + g.Domain}, nil
	}
	return nil, err
}

// checkProgram returns an error if the local program cannot be the peer of other, the status of the program on another
// host. other may be empty.
func (f *Functions) checkProgram(name string, other talk.Function) error {
	here := f.status(name)
	switch {
	case here == nil:
		return fmt.Errorf("the program of %s is not running there; start its service", name)
	case vnf.Event(here.Event) == vnf.Hangs:
		return fmt.Errorf("the program of %s is not responding there; restart its service", name)
	case other.Certificate != "" && here.Address != other.Address:
		return fmt.Errorf("%s is configured with the address %v there, but %v elsewhere; "+
			"use the same address on all hosts", name, here.Address, other.Address)
	}
	return nil
}

// status returns a copy of the latest status of a function's local program, or nil if it is not connected.
func (f *Functions) status(name string) *talk.Function {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x := f.all[name]; x != nil && x.connected() {
		return new(x.last)
	}
	return nil
}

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

// Sightings reports the guests and functions on this host, for restoring a lost cluster state. It omits functions that
// are not serving, because their copy may be outdated.
func (f *Functions) Sightings(ctx context.Context) ([]core.GuestReport, error) {
	seen, err := f.agent.Sightings(ctx)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, x := range f.all {
		if x.connected() && x.last.Serves {
			note := core.Note{UUID: UUID(name), Generation: x.last.Generation / 2} // see orderGeneration
			seen = append(seen, core.GuestReport{Node: f.node.Name, Domain: name, Running: true, Note: note})
		}
	}
	slices.SortFunc(seen, func(x, y core.GuestReport) int { return cmp.Compare(x.Domain, y.Domain) })
	return seen, nil
}
