package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// partRecords holds what the cluster knows about the parts of each host.
type partRecords map[string][]core.PartRecord

func (w *world) parts(ctx context.Context) (partRecords, error) {
	s, err := w.Status(ctx, w.awake())
	if err != nil {
		return nil, err
	}
	if s.Index == 0 {
		return nil, fmt.Errorf("%s does not know the cluster's state", w.awake())
	}
	return s.Parts, nil
}

// fault returns an error that describes a faulty part, or nil if there is none.
func (p partRecords) fault() error {
	for host, records := range p {
		for _, r := range records {
			if r.Health.Faulty() {
				return fmt.Errorf("hamgr still reports that %s", r.Describe(host))
			}
		}
	}
	return nil
}

// onProbation reports whether hamgr does not yet trust a recovered part of the host with the guest.
func (p partRecords) onProbation(host, guest string, now time.Time) bool {
	return slices.ContainsFunc(p[host], func(r core.PartRecord) bool { return r.ProbationEnds(guest).After(now) })
}

// healthyParts waits until the cluster knows of no faulty part.
func (w *world) healthyParts(ctx context.Context) (parts partRecords, err error) {
	wait.Within(ctx, w.bound, settle, func() bool {
		if parts, err = w.parts(ctx); err == nil {
			err = parts.fault()
		}
		return err == nil
	})
	return parts, err
}

// awaitRepair fails the run unless hamgr notices that the failed parts work again.
func (w *world) awaitRepair(ctx context.Context, v *verdict) {
	if !onlyParts(v.Faults) {
		return
	}
	if _, err := w.healthyParts(ctx); err != nil {
		v.Guests[0].Unserved = "after the repair: " + err.Error()
	}
}

// endProbations returns the hosts with repaired parts to service, as their operator would. Otherwise the faults of
// earlier runs would soon leave a guest no host to go to.
func (w *world) endProbations(ctx context.Context) (partRecords, error) {
	parts, err := w.healthyParts(ctx)
	if err != nil {
		return nil, err
	}
	for host, records := range parts {
		if !slices.ContainsFunc(records, func(r core.PartRecord) bool { return !r.Recovered.IsZero() }) {
			continue
		}
		if _, err := w.Tell(ctx, w.awake(), "undrain", host); err != nil {
			return nil, err
		}
	}
	return w.healthyParts(ctx)
}
