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
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// What a host answers about guests, it answers about functions, too. The agent knows of guests alone.

// Domain describes a function as if it were a domain.
func (f *Functions) Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error) {
	d, err := f.agent.Domain(ctx, name, index)
	if x := f.here(name); x != nil && errors.Is(err, apiv1.ErrNoDomain) {
		return apiv1.DomainInfo{
			Name: name, UUID: UUID(name), Function: true, Running: true, State: "running", Serves: x.Serves,
			MemoryBytes: uint64(x.Stats.Bytes), Problems: []string{}, SlowDevices: []core.SlowDevice{},
		}, nil
	}
	return d, err
}

// Definition is for people: the host starts the program.
func (f *Functions) Definition(ctx context.Context, name string) (string, error) {
	if f.here(name) != nil {
		return "the network function " + name, nil
	}
	return f.agent.Definition(ctx, name)
}

// Needs is what its program says.
func (f *Functions) Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error) {
	if x := f.here(name); x != nil {
		return apiv1.GuestNeeds{Domain: name, UUID: UUID(name), Function: x}, nil
	}
	return f.agent.Needs(ctx, name, copyShared)
}

// CanTake says why a function cannot go on here; nil: it can.
func (f *Functions) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	if g.Function == nil {
		return f.agent.CanTake(ctx, g)
	}
	return hosts.Refused(f.misfit(g.Domain, *g.Function))
}

// Differences are CanTake, and what is otherwise here, although the function can go on.
func (f *Functions) Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error) {
	if g.Function == nil {
		return f.agent.Differences(ctx, g)
	}
	err := f.CanTake(ctx, g)
	if here := f.here(g.Domain); err == nil && g.Function.Certificate != "" && here != nil && here.Version != g.Function.Version {
		return []string{"runs another version of the program of " + g.Domain}, nil
	}
	return nil, err
}

// misfit is why not. other is what its program says at another host, or empty.
func (f *Functions) misfit(name string, other talk.Function) error {
	here := f.here(name)
	switch {
	case here == nil:
		return fmt.Errorf("the program of %s is not running there; start its service", name)
	case vnf.Event(here.Event) == vnf.Hangs:
		return fmt.Errorf("the program of %s is not responding there; restart its service", name)
	case other.Certificate != "" && here.Address != other.Address:
		return fmt.Errorf("%s is configured with the address %v there, but %v elsewhere; use the same address on all hosts", name, here.Address, other.Address)
	}
	return nil
}

// here is what the program of a function on this host says; nil: it is not connected.
func (f *Functions) here(name string) *talk.Function {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x := f.all[name]; x != nil && x.here() {
		said := x.last
		return &said
	}
	return nil
}

// Stats has the functions that serve here.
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
		if !x.here() || !x.last.Serves {
			continue
		}
		s := x.last.Stats
		about := apiv1.FunctionStats{Problem: x.problem, Entries: s.Entries, Bytes: s.Bytes, Turns: s.Turns, DelayMS: 1000 * s.Delay.Seconds()}
		if x.place.address.IsValid() {
			about.Address = x.place.address.String()
		}
		out[name] = apiv1.Stats{Session: vnf.Event(x.last.Event) == vnf.Copied, BytesSent: s.Logged, Held: uint64(s.Held), Dropped: s.Dropped, Function: &about}
	}
	return out
}

// History has what functions have cost.
func (f *Functions) History(name string) apiv1.History {
	now := time.Now()
	return history.Merge(now, []apiv1.History{f.agent.History(name), f.hour.Of(name, now)})
}

// measure is for one step of the history.
func (f *Functions) measure() map[string]history.Sample {
	before := f.measured
	f.measured = f.stats()
	return cost(before, f.measured)
}

// cost is what functions have cost between two looks. One that was started meanwhile counts from the next look on.
func cost(before, now map[string]apiv1.Stats) map[string]history.Sample {
	samples := map[string]history.Sample{}
	for name, x := range now {
		if was, known := before[name]; known && x.BytesSent >= was.BytesSent {
			samples[name] = history.Sample{Output: float32(x.Function.DelayMS), Rate: float32(x.BytesSent-was.BytesSent) / float32(history.Step.Seconds())}
		}
	}
	return samples
}

// Sightings are for managers that have lost their state. A function that does not serve may have an old copy.
func (f *Functions) Sightings(ctx context.Context) ([]core.GuestReport, error) {
	seen, err := f.agent.Sightings(ctx)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, x := range f.all {
		if x.here() && x.last.Serves {
			seen = append(seen, core.GuestReport{Node: f.node.Name, Domain: name, Running: true, Note: core.Note{UUID: UUID(name), Generation: x.last.Generation / 2}})
		}
	}
	slices.SortFunc(seen, func(x, y core.GuestReport) int { return cmp.Compare(x.Domain, y.Domain) })
	return seen, nil
}
