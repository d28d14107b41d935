package driver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// pollInterval is long enough that the status requests do not slow the hosts down.
const pollInterval = 100 * time.Millisecond

// AwaitStatus polls a host until its status satisfies ok, and returns that status. It retries failed requests. If the
// limit passes, the error contains what, which describes the wanted status, and the result of the last request.
func (d *Driver) AwaitStatus(
	ctx context.Context, host string, limit time.Duration, what string, ok func(apiv1.Status) bool,
) (apiv1.Status, error) {
	slowdown := time.Duration(d.lab.Slowdown)
	ctx, cancel := context.WithTimeout(ctx, slowdown*limit)
	defer cancel()

	// A slow host also spends more CPU time on each request, because it has to start a process.
	interval := slowdown * max(1, slowdown/4) * pollInterval
	var last apiv1.Status
	var requestErr error
	err := wait.Until(ctx, interval, func() bool {
		var status apiv1.Status
		status, requestErr = d.lab.Status(ctx, host)
		if requestErr != nil {
			return false
		}
		last = status
		return ok(status)
	})
	if err == nil {
		return last, nil
	}

	err = fmt.Errorf("not within %s: %s; %s last reported %+v", limit, what, host, last)
	if requestErr != nil {
		return last, fmt.Errorf("%w; the last request failed: %w", err, requestErr)
	}
	return last, err
}

// AwaitProtected polls a host until the first guest in its status is protected and meets all conditions. It returns
// that guest's status.
func (d *Driver) AwaitProtected(
	ctx context.Context, host string, limit time.Duration, conditions ...Condition,
) (apiv1.ProtectionStatus, error) {
	what := "the guest is protected"
	for _, c := range conditions {
		what += ", " + c.Text
	}

	status, err := d.AwaitStatus(ctx, host, limit, what, func(s apiv1.Status) bool {
		if len(s.Protections) == 0 || s.Protections[0].Phase != core.Protected {
			return false
		}
		return !slices.ContainsFunc(conditions, func(c Condition) bool { return !c.Holds(s, s.Protections[0]) })
	})
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return status.Protections[0], nil
}
