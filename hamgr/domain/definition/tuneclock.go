package definition

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// HostTSCs returns the TSC of every host by its name, or an error that names a host whose TSC is unknown.
type HostTSCs func(context.Context) (map[string]apiv1.TSC, error)

// planClock returns the definition with an invariant TSC that all hosts offer, and adds the change to result. If that
// is impossible, result says why. try tests a definition with a new TSC.
func planClock(ctx context.Context, text string, ask HostTSCs, result *apiv1.Tuning,
	try func(string) error,
) (string, error) {
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return "", err
	}
	d, err := t.Domain()
	if err != nil {
		return "", err
	}
	explain := func(why string) {
		if !guestxml.OffersSteadyClock(d) {
			result.SlowTimers = cmp.Or(result.SlowTimers, why)
		}
	}
	unchanged := func(why string) (string, error) {
		explain(why)
		return text, nil
	}
	current, obstacle := t.TunedTSC(), guestxml.TSCObstacle(d)
	explain(obstacle)
	if obstacle != "" && current == 0 { // An earlier tuning must still fit all hosts.
		return text, nil
	}
	hosts, err := ask(ctx)
	if err != nil {
		return unchanged(err.Error())
	}

	hz, why := sharedFrequency(hosts, current)
	switch {
	case hz == 0 && current > 0:
		result.Changes = append(result.Changes, t.DropTSC(why))
		return t.String(), nil
	case hz == 0, hz == current && (guestxml.HasInvariantTSC(d) || obstacle != ""):
		return unchanged(why)
	}

	change := t.UseTSC(hz)
	switch err := try(t.String()); {
	case err != nil && ctx.Err() != nil: // A timeout says nothing about the TSC.
		return "", fmt.Errorf("the changes could not be tested; try again when the host is less busy: %w", err)
	case err != nil:
		return unchanged("QEMU does not start with an invariant TSC: " + err.Error())
	}
	result.Changes = append(result.Changes, change)
	return t.String(), nil
}

// sharedFrequency returns a frequency that all hosts offer, or 0 and the reason. It prefers the guest's current one.
func sharedFrequency(hosts map[string]apiv1.TSC, current uint64) (hz uint64, why string) {
	candidates := []uint64{current}
	var fixed []string
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		tsc := hosts[name]
		if tsc.Hz == 0 {
			return 0, name + " has " + tsc.String()
		}
		candidates = append(candidates, tsc.Hz)
		if !tsc.Scaling {
			fixed = append(fixed, name+" has "+tsc.String())
		}
	}
	all := slices.Collect(maps.Values(hosts))
	for _, hz := range candidates {
		if hz > 0 && !slices.ContainsFunc(all, func(tsc apiv1.TSC) bool { return !tsc.Offers(hz) }) {
			return hz, ""
		}
	}
	return 0, "the hosts cannot scale their TSCs to one frequency (" + strings.Join(fixed, ", ") + ")"
}
