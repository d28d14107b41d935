package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/testbed"
)

// exposure is a guest's time without a replica, in seconds.
type exposure struct{ measured, estimated float64 }

// factor returns by how much the estimate was too high or too low. It is at least 1.
func (e exposure) factor() float64 { return max(e.measured/e.estimated, e.estimated/e.measured) }

// drainOnce drains and undrains one of the hosts of a guest.
func drainOnce(ctx context.Context, bed *testbed.Bed, guest string, primary bool) (map[string]exposure, error) {
	status, err := bed.Status(ctx, "h1")
	if err != nil {
		return nil, err
	}
	p, err := status.Guest(guest)
	if err != nil {
		return nil, err
	}
	host := p.Backup
	if primary {
		host = p.Primary
	}
	exposed, err := exposuresDuring(ctx, bed, "drain", host)
	if err != nil {
		return nil, err
	}
	_, err = bed.Tell(ctx, "h1", "undrain", host)
	return exposed, err
}

// exposuresDuring runs a drain or a move. For each guest in its plan, it returns the time between the end of its
// replica and its last sync.
func exposuresDuring(ctx context.Context, bed *testbed.Bed, args ...string) (map[string]exposure, error) {
	plans, err := dryRun(ctx, bed, args)
	if err != nil {
		return nil, err
	}
	before, err := bed.Status(ctx, "h1")
	if err != nil {
		return nil, err
	}
	if text, err := bed.Tell(ctx, "h1", args...); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", args, err, text)
	}
	if err := awaitReplicas(ctx, bed); err != nil { // A move does not wait for the next replica.
		return nil, err
	}
	all, err := bed.Events(ctx, "h1")
	if err != nil {
		return nil, err
	}

	exposed := map[string]exposure{}
	for _, plan := range plans {
		p, err := before.Guest(plan.Domain)
		if err != nil {
			return nil, err
		}
		events := slices.DeleteFunc(slices.Clone(all), func(e core.Event) bool {
			return e.Domain != p.Domain || e.Generation <= p.Generation
		})
		for _, e := range events {
			if e.Kind == core.Synced {
				exposed[p.Domain] = exposure{e.Time.Sub(events[0].Time).Seconds(), float64(plan.ExposedSeconds)}
			}
		}
		if exposed[p.Domain].estimated == 0 {
			return nil, fmt.Errorf("%s has no estimate or no new replica: %+v", p.Domain, plan)
		}
	}
	return exposed, nil
}

// awaitReplicas waits until all guests are protected, and their hosts have reported enough for an estimate.
func awaitReplicas(ctx context.Context, bed *testbed.Bed) error {
	_, err := bed.WaitStatus(ctx, "h1", 5*time.Minute, "the size of each replica",
		func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool {
				return p.Phase != core.Protected || p.SyncTime(true) == 0
			})
		})
	return err
}

// dryRun returns the plan of a drain or a move.
func dryRun(ctx context.Context, bed *testbed.Bed, args []string) ([]core.GuestPlan, error) {
	if err := awaitReplicas(ctx, bed); err != nil {
		return nil, err
	}
	text, err := bed.Hamgr(ctx, "h1", slices.Concat(args, []string{"--dry-run", "-o", "json"})...)
	if err != nil {
		return nil, fmt.Errorf("%s --dry-run: %w: %s", args, err, text)
	}
	for strings.HasPrefix(text, "warning:") { // A drain warns about unprotected guests.
		_, text, _ = strings.Cut(text, "\n")
	}
	var result struct{ Plan []core.GuestPlan }
	if args[0] == "move" {
		err = json.Unmarshal([]byte(text), &result.Plan)
	} else {
		err = json.Unmarshal([]byte(text), &result)
	}
	if err != nil {
		return nil, fmt.Errorf("%s --dry-run: %w: %s", args, err, text)
	}
	return result.Plan, nil
}
