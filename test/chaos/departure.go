package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// This file determines which guests and replicas must leave a failed part. Only runs with a single fault require that,
// because all other hosts are then known to work.

const (
	// slowDeparture is the least time that a replica or a guest in restart mode has to leave.
	slowDeparture = time.Minute
	// migrationAttempt is the time that a guest in restart mode may spend trying to leave a hung disk with its memory.
	migrationAttempt = 30 * time.Second
)

// departure requires a host to give up its role for a guest.
type departure struct {
	Guest  string         `json:"guest"`
	Host   string         `json:"host"`
	Role   catalogue.Role `json:"role"`
	Within span           `json:"within"` // from the start of the fault
}

func (d departure) String() string {
	if d.Role == backup {
		return "the replica of " + d.Guest + " must leave"
	}
	return d.Guest + " must leave"
}

// doneIn reports whether the departure has happened. A guest must be running on its new host.
func (d departure) doneIn(s standing) bool {
	running := s.Phase == core.Solo || s.Phase == core.Syncing || s.Phase == core.Protected
	return running && s.roleOf(d.Host) != d.Role
}

// resident is a guest just before a fault.
type resident struct {
	standing
	name    string
	mode    core.Mode
	setup   setup
	trusted []string // the hosts that are not on probation for it
}

// mustLeave returns the departure that a fault on a host requires, if any. Replicas take turns, so only that of the
// step's guest has a deadline.
func (r resident) mustLeave(s step, host string) (d departure, required bool) {
	d = departure{Guest: r.name, Host: host, Role: r.roleOf(host), Within: span{s.fault.Leave}}
	if d.Role == backup || r.mode == core.ModeRestart {
		d.Within.Duration = max(s.fault.Leave, slowDeparture)
	}
	if r.mode == core.ModeRestart && s.fault.Storage == catalogue.StorageStall {
		d.Within.Duration += migrationAttempt
	}
	needsReboot := d.Role == primary && r.setup.unmigratable
	if needsReboot && s.fault.Part == catalogue.PartNetwork {
		d.Within.Duration += core.RebootPatience
	}

	switch {
	case r.Phase != core.Protected, d.Role == other, d.Role == backup && r.name != s.Guest:
		return d, false
	case needsReboot && s.fault.Part == catalogue.PartState: // The guest itself is unharmed.
		return d, false
	case r.setup.full && (d.Role == backup || r.mode == core.ModeRestart): // Only a standby already has its memory.
		return d, false
	case d.Role == primary, s.fault.Part == catalogue.PartDisks: // Even a host on probation is better.
		return d, true
	}
	return d, slices.ContainsFunc(r.trusted, func(h string) bool { return r.roleOf(h) == other })
}

// expectDepartures prepares the cluster for the failure of a part, and returns what the steps then require.
func (w *world) expectDepartures(ctx context.Context, steps []step) (list []departure, err error) {
	if !slices.ContainsFunc(steps, func(s step) bool { return s.fault.Part != "" }) {
		return nil, nil
	}
	parts, err := w.endProbations(ctx)
	if err != nil {
		return nil, fmt.Errorf("before the run: %w", err)
	}
	s := steps[0]
	if len(steps) > 1 || s.spreads() || s.fault.Leave == 0 {
		return nil, nil
	}

	target, err := w.now(s.Guest)
	if err != nil {
		return nil, err
	}
	host, err := s.in(w.hosts(), target)
	if err != nil {
		return nil, err
	}

	for _, g := range w.guests {
		r := resident{name: g.Name, mode: g.mode(), setup: w.setup}
		if r.standing, err = g.now(); err != nil {
			return nil, err
		}
		r.trusted = slices.DeleteFunc(slices.Clone(w.guestHosts()), func(h string) bool {
			return parts.onProbation(h, g.Name, time.Now())
		})
		if d, required := r.mustLeave(s, host); required && w.uses(ctx, d, s.fault) {
			d.Within.Duration += w.large.Allowance()
			list = append(list, d)
		}
	}
	return list, nil
}

// uses reports whether the guest or its replica depends on the part that the fault will hit.
func (w *world) uses(ctx context.Context, d departure, f catalogue.Fault) bool {
	if f.Part != catalogue.PartDisks {
		return true
	}
	if d.Role == backup {
		return w.guests[0].records != nil
	}
	files, err := w.run(ctx, d.Host, "virsh -q domblklist "+d.Guest+" | awk '{print $2}' | xargs -r realpath")
	return err != nil || slices.ContainsFunc(w.failingDirs(f), func(dir string) bool {
		return strings.Contains(files, dir+"/")
	})
}

// awaitDepartures returns when each departure has happened or is overdue. It does not judge overdue ones.
func (i *injector) awaitDepartures(ctx context.Context, fault done) {
	for _, d := range i.departures {
		_ = i.await(ctx, time.Until(fault.From.Add(d.Within.Duration)), "", func(context.Context) bool {
			now, err := i.standing(d.Guest)
			return err == nil && d.doneIn(now)
		})
	}
}
