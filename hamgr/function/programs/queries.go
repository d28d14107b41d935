package programs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
	"github.com/hamgr/hamgr/internal/nameuuid"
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

// Assess returns what keeps this host from being the backup host of a guest or function, or else what would differ
// here.
func (f *Functions) Assess(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
	if g.Function == nil {
		return f.agent.Assess(ctx, g)
	}
	if err := f.checkProgram(g.Domain, *g.Function); err != nil {
		return finding.List{finding.Block(finding.Unknown, "%v", err)}, nil
	}
	here := f.status(g.Domain)
	if g.Function.Certificate != "" && here != nil && here.Version != g.Function.Version {
		differs := finding.Warn(finding.SetupDiffers, "runs another version of the program of %s", g.Domain)
		return finding.List{differs}, nil
	}
	return nil, nil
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

// uuidSpace is the namespace for the UUIDs of functions.
var uuidSpace = uuid.MustParse("7c0e2f3a-5b64-4a8e-9a3b-0f5f6b1f1c55")

// UUID derives a function's UUID from its name, so that it is the same on all hosts.
func UUID(name string) string { return nameuuid.New(uuidSpace, name) }
