package colo

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

// Every name that QEMU marks unstable (x-) is in this file, with what depends on it.
const (
	capCOLO      = "x-colo"
	paramDelay   = "x-checkpoint-delay"
	cmdHeartbeat = "x-colo-lost-heartbeat" // QEMU's peer is gone: it leaves the session, and the guest runs on
)

const (
	capReturnPath = "return-path"
	capEvents     = "events"
	// returnPathMajor is the QEMU from which on COLO insists on the return path. Older
	// ones must not have it: there the session would use its messages for COLO's own.
	returnPathMajor = 11
)

func (v Version) returnPath() bool { return v.Major >= returnPathMajor }

// wanted is what capabilities to change for a session: COLO on, and everything off that
// somebody left on and that changes the stream (multifd, xbzrle, postcopy...). QEMU's
// default for all of those is off.
func wanted(v Version, now []migrate.Capability) []migrate.Capability {
	set := []migrate.Capability{{Name: capCOLO, State: true}, {Name: capAutoConverge, State: true}}
	if v.returnPath() {
		set = append(set, migrate.Capability{Name: capReturnPath, State: true})
	}
	for _, c := range now {
		if c.State && c.Name != capEvents && !slices.Contains(set, c) {
			set = append(set, migrate.Capability{Name: c.Name})
		}
	}
	return set
}

// enabled says whether QEMU would make a COLO session of a migration, so whether there is
// a session, or is left of one.
func enabled(ctx context.Context, c *qmp.Client) (bool, error) {
	now, err := migrate.Capabilities(ctx, c)
	return slices.Contains(now, migrate.Capability{Name: capCOLO, State: true}), err
}

// enable sets up a session to come. QEMU is left as it was when it refuses. The parameters
// come first: what an earlier session left in them says nothing about this one.
func enable(ctx context.Context, c *qmp.Client, v Version, o Options) error {
	now, err := migrate.Capabilities(ctx, c)
	if err != nil {
		return err
	}
	err = c.Execute(ctx, "migrate-set-parameters", syncThrottle.with(map[string]any{
		paramDelay: o.CheckpointDelay.Milliseconds(), "max-bandwidth": o.MaxBandwidth,
		"downtime-limit": o.DowntimeLimit.Milliseconds(),
	}), nil)
	if err != nil {
		return err
	}
	if err := migrate.Set(ctx, c, wanted(v, now)); err != nil {
		return joinCleanup(unsupportedError{err}, resetParameters(ctx, c))
	}
	return nil
}

// endSession takes QEMU out of its session. QEMU's COLO thread then frees the timer between checkpoints without the lock under which the
// timer fires (migration/colo.c, read in 11.1.4), and QEMU dies if both meet. So the timer is first set far into the future.
//
// The thread makes that timer a moment after the session is reported, and both commands abort QEMU before that. After an earlier session
// QEMU reports how that one ended until then. Before the first one it reports nothing, so a guest that has not run yet gets a pause.
func endSession(ctx context.Context, c *qmp.Client, s status) error {
	if s.run == "finish-migrate" {
		if err := wait.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	var exit struct{ Reason string }
	if err := c.Execute(ctx, "query-colo-status", nil, &exit); err != nil || exit.Reason != "none" {
		return err
	}
	if err := setDelay(ctx, c, time.Hour); err != nil {
		return err
	}
	return c.Execute(ctx, cmdHeartbeat, nil, nil)
}

func setDelay(ctx context.Context, c *qmp.Client, d time.Duration) error {
	return c.Execute(ctx, "migrate-set-parameters", map[string]any{paramDelay: d.Milliseconds()}, nil)
}

// disable leaves QEMU fit for an ordinary migration. libvirt would not do it: it does not
// know the capability. It has 2 s, also if ctx has ended, and longer until ctx ends: a busy host's QEMU is slow after a session.
func disable(ctx context.Context, c *qmp.Client, v Version) error {
	until := ctx
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer time.AfterFunc(2*time.Second, func() { context.AfterFunc(until, cancel) }).Stop()
	caps := []migrate.Capability{{Name: capCOLO}, {Name: capAutoConverge}}
	if v.returnPath() {
		caps = append(caps, migrate.Capability{Name: capReturnPath})
	}
	return errors.Join(describe(ctx, c, true), resetParameters(ctx, c), stopAtPanic(ctx, c, true), migrate.Set(ctx, c, caps)) // the last one says that there was a session
}

// resetParameters sets what QEMU has by default (migration/options.c, 7.2 to 11.1): with a
// downtime limit of 0 an ordinary migration might never end. The delay stays: setting it,
// QEMU uses a timer that there is in the middle of a session only (colo.c).
func resetParameters(ctx context.Context, c *qmp.Client) error {
	defaults := defaultThrottle.with(map[string]any{"max-bandwidth": 128 << 20, "downtime-limit": 300})
	return c.Execute(ctx, "migrate-set-parameters", defaults, nil)
}

// describe switches QEMU's description of its devices' state, in JSON, for debuggers. In a
// session nobody reads it, and QEMU (seen in 11.1.3) adds a whole one at each checkpoint to
// one text in memory: about 95 KiB each, 4 MiB a second at epochs of 25 ms, until the host
// has no memory left.
func describe(ctx context.Context, c *qmp.Client, on bool) error {
	return c.Execute(ctx, "qom-set", map[string]any{"path": "/machine", "property": "suppress-vmdesc", "value": !on}, nil)
}
