package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/internal/driver"
)

// databaseProtectLimit is how long the Debian guest may take to be protected.
const databaseProtectLimit = 10 * time.Minute

// protected returns the guest's status once it is protected in the wanted mode.
func (d *database) protected(ctx context.Context) (apiv1.ProtectionStatus, error) {
	return d.AwaitProtected(ctx, "h1", databaseProtectLimit, driver.InWantedMode(), driver.After(0))
}

// Around each power failure, the load runs for loadBefore and loadAfter.
const loadBefore, loadAfter = 6 * time.Second, 5 * time.Second

// failOver cuts the power of the guest's host under load, and starts that host again when the load has ended.
func (d *database) failOver(ctx context.Context) (longestMS float64, untilProtected time.Duration, err error) {
	p, err := d.protected(ctx)
	if err != nil {
		return 0, 0, err
	}
	var off time.Time
	cut := make(chan error, 1)
	time.AfterFunc(loadBefore, func() {
		var err error
		off, err = d.Host(p.Primary).LosePower()
		cut <- err
	})
	all, err := d.pgbench(ctx, loadBefore+loadAfter)
	if err := errors.Join(err, <-cut); err != nil {
		return 0, 0, err
	}
	_, err = d.FailPrimary(ctx, p, databaseProtectLimit, driver.InWantedMode(), driver.After(p.Generation))
	if err != nil {
		return 0, 0, err
	}
	return slices.Max(all), time.Since(off), (&guestLab{d.run, d.Bed}).startAgain(ctx, p.Primary)
}
