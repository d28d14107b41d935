package guestfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// Action is what a step does to a guest.
type Action string

// The actions that hamgr apply can take for a guest.
const (
	Protect   Action = "protect"
	Change    Action = "change"
	Unprotect Action = "unprotect"
)

// Step is the action that makes one guest match the file.
type Step struct {
	Guest       string       `json:"guest"`
	Action      Action       `json:"action"`
	Differences []Difference `json:"differences,omitempty"`
	Failed      string       `json:"failed,omitempty"`
	Skipped     bool         `json:"skipped,omitempty"` // it was not tried, because an earlier step failed

	want Options
}

// Plan returns the steps that make the cluster match the file, each guest after its dependencies. Protected guests that
// are not in the file are returned as others. With prune, the last steps unprotect them instead.
func (f File) Plan(s apiv1.Status, prune bool) (steps []Step, others []string, err error) {
	// remaining holds the current policies of the guests that stay protected.
	steps, remaining := []Step{}, map[string]core.Protection{}
	var pruned []Step
	for _, p := range s.Protections {
		_, listed := f.Guests[p.Domain]
		switch {
		case listed || p.Function: // network functions are never in the file, and are left alone
		case prune:
			pruned = append(pruned, Step{Guest: p.Domain, Action: Unprotect})
			continue
		default:
			others = append(others, p.Domain)
		}
		if f.Guests[p.Domain].Prefer != "" { // The file may still name a host that has been removed.
			p.Prefer = cmp.Or(p.Prefer, p.PreferRemoved)
		}
		remaining[p.Domain] = p.Protection
	}
	sorted, err := core.StartOrder(f.names(), func(guest string) []string {
		if o, listed := f.Guests[guest]; listed {
			return o.After
		}
		return remaining[guest].After
	})
	if err != nil { // a long cycle would make a long message
		return nil, nil, errors.New(core.CleanText(err.Error()))
	}
	for _, name := range sorted {
		p, protected := remaining[name]
		want := f.Guests[name]
		if want.CopyShared {
			want.Accept = p.AcceptWithCopyShared(want.Accept)
		}
		step := Step{Guest: name, Action: Protect, Differences: differences(Options{}, want), want: want}
		if protected {
			step.Action, step.Differences = Change, step.want.changesFrom(p)
		}
		if err := cmp.Or(f.checkNames(name, s, remaining), step.checkImmutable()); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
		if !protected || len(step.Differences) > 0 {
			steps = append(steps, step)
		}
	}
	return append(steps, pruned...), others, nil
}

// checkNames checks that the guests and hosts in a guest's options exist. remaining holds the guests that stay
// protected. A name that the guest's current policy already contains may have disappeared since. That is accepted, so
// that the output of FromStatus can always be applied.
func (f File) checkNames(guest string, s apiv1.Status, remaining map[string]core.Protection) error {
	o, current := f.Guests[guest], remaining[guest]
	for _, name := range o.After {
		if _, listed := f.Guests[name]; listed || remaining[name].Domain != "" {
			continue
		}
		pruned := slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Domain == name })
		unchanged := slices.Equal(slices.Sorted(slices.Values(o.After)), slices.Sorted(slices.Values(current.After)))
		if pruned || !unchanged {
			return fmt.Errorf("after: %q is not in the file, and will not be protected", name)
		}
	}
	for _, host := range []struct{ wanted, current string }{{o.Backup, current.Pinned}, {o.Prefer, current.Prefer}} {
		exists := slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
			return n.Name == host.wanted && !n.Witness
		})
		if host.wanted != "" && host.wanted != host.current && !exists {
			return fmt.Errorf("there is no host %.80q", host.wanted)
		}
	}
	return nil
}

// checkImmutable refuses changes to the options that cannot change without a new replica.
func (s Step) checkImmutable() error {
	for _, o := range s.changedOptions() {
		if s.Action == Change && o.Fixed() {
			return fmt.Errorf("%s cannot be changed while it is protected; run hamgr unprotect %s first", o.Key,
				shell.Arg(s.Guest))
		}
	}
	return nil
}
