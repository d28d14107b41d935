package colo

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

// firstCopy reads all of memory, sees to it that this comes to an end, and waits until QEMU
// is ready for its first checkpoint.
func (s *Session) firstCopy(ctx context.Context, v Version, o Options) error {
	reading, cancel := context.WithCancelCause(ctx)
	ended := make(chan error, 1)
	go func() {
		err := endCopy(reading, s.client, o)
		if err != nil {
			cancel(err)
		}
		ended <- err
	}()
	err := s.readCopy(reading, v)
	cancel(nil)
	// Not before it is known whether QEMU was told to stop its guest: it might come later,
	// to a guest that is to run.
	if failed := <-ended; err == nil {
		err = failed
	}
	if err == nil {
		err = s.waitCOLO(ctx)
	}
	if err == nil { // should a user pause the guest later, it is not for the last pass
		parameters := sessionThrottle.with(map[string]any{"max-bandwidth": uint64(unbounded)})
		err = s.client.Execute(ctx, "migrate-set-parameters", parameters, nil)
	}
	return err
}

func (s *Session) readCopy(ctx context.Context, v Version) error {
	return s.guard(ctx, func() error {
		if err := s.in.precopy(); err != nil {
			return err
		}
		if v.returnPath() {
			if err := s.write(shutMessage); err != nil {
				return err
			}
		}
		return s.skipDevices(ctx)
	})
}

// QEMU sends in passes what its guest has written meanwhile, and ends the copy by itself
// when little is left; under emulation (11.1.3, downtimeLimit) when nothing was written
// during a whole pass, which a guest that always writes makes a matter of luck. Such a guest
// is stopped for the last pass, as Remus does: at once when passes are short, else when
// further ones have not made them so. One whose passes stay long is not.
const (
	lookAtPasses = 10 * time.Millisecond
	shortPass    = 20 * time.Millisecond
	longPass     = time.Second
	// A large guest's passes never become short, because each scans all of its dirty bitmap. It is stopped as soon as
	// a pass below briefPass is hardly shorter than the one before.
	briefPass = 200 * time.Millisecond
	// longThrottledPass replaces longPass at maxThrottle, where the guest hardly runs anyway.
	longThrottledPass = 3 * time.Second
	patience          = 3 // times what it took to send all memory once
	minPatience       = time.Second
	maxPatience       = time.Minute // beyond the first pass
	lastPassMost      = 5 * time.Second
	stopTimeout       = 45 * time.Second // more than libvirt waits for a lock of its own
)

// Each look takes CPU time from the guest and from the copy. While a pass has more than farFromEnd bytes left, its end
// cannot be missed at the longer interval lookFromAfar.
const lookFromAfar, farFromEnd = 80 * time.Millisecond, 512 << 20

// endCopy stops the guest if the first copy would not end otherwise, and sees to it that it
// does then. It returns when ctx ends, as it does when the copy has been read. While QEMU
// cannot be asked, as libvirtd restarts, say, the copy goes on.
func endCopy(ctx context.Context, c *qmp.Client, o Options) error {
	p := passes{turned: time.Now()}
	p.began = p.turned
	for interval := lookAtPasses; wait.Sleep(ctx, interval) == nil; {
		asked := time.Now()
		s, err := queryStatus(ctx, c)
		if err != nil {
			continue
		}
		if interval = lookAtPasses; s.RAM.Remaining > farFromEnd {
			interval = lookFromAfar
		}
		running := s.run == "running"
		if running && o.OnRunning != nil {
			o.OnRunning(s.Throttle)
		}
		if p.hopeless(s.Info) {
			return ErrNoConvergence
		}
		if !p.endless(s.RAM, asked, time.Now()) || !running {
			continue
		}
		if o.OnStopping != nil {
			o.OnStopping()
		}
		stopped, err := stop(ctx, c)
		if err != nil {
			return err
		}
		if stopped && wait.Sleep(ctx, o.lastPassMost) == nil {
			return fmt.Errorf("colo: the guest was paused for %v during the last pass of its initial sync; check that the backup host is reachable and that the network is fast enough", o.lastPassMost)
		}
	}
	return nil
}

// passes is what was seen of a first copy.
type passes struct {
	began  time.Time
	done   int           // passes
	first  time.Duration // how long the first one took
	each   time.Duration // how long the last ones took, each
	turned time.Time     // when that was seen
	steady bool          // they were not much shorter than the ones before

	throttle    int    // percent
	sentAtLimit uint64 // bytes that had been sent when the throttle reached maxThrottle
}

// hopeless records the throttle, and reports whether the copy fails to converge even at maxThrottle.
func (p *passes) hopeless(now migrate.Info) bool {
	if p.throttle < maxThrottle {
		p.sentAtLimit = now.RAM.Sent
	}
	p.throttle = now.Throttle
	return p.throttle == maxThrottle && now.RAM.Sent-p.sentAtLimit > maxThrottledCopies*now.RAM.Total
}

// endless says whether the guest is to be stopped, by a look that was asked for and answered
// at these times.
func (p *passes) endless(l migrate.RAM, asked, now time.Time) bool {
	if more := l.Passes - 1 - p.done; more > 0 {
		before := p.each
		if p.each = now.Sub(p.turned) / time.Duration(more); p.done == 0 {
			p.first = p.each
		}
		p.steady = p.done > 0 && p.each > before*3/4
		p.done, p.turned = l.Passes-1, asked
	}
	each := max(p.each, now.Sub(p.turned)) // the pass under way
	took := now.Sub(p.began)
	long := longPass
	if p.throttle == maxThrottle {
		long = longThrottledPass
	}
	switch {
	case l.Passes == 0 || p.done == 0:
		return false
	case each < shortPass, p.steady && each < briefPass:
		return true
	case p.throttle == 0 && took < max(minPatience, min(patience*p.first, p.first+maxPatience)):
		return false
	default: // this one, and the next
		return float64(l.Remaining)*took.Seconds() < float64(l.Sent)*long.Seconds() && each < long
	}
}

// Bandwidths that are no bound, bytes a second. By the second Recover knows why a guest
// stands still.
const (
	unbounded         = 1 << 60
	lastPassBandwidth = unbounded + 1
)

// stop stops the guest, and first says in QEMU that a guest which stands still from now on was stopped by hamgr. QEMU lets it run again
// in its session (colo.c, vm_start), and Recover if it does not come that far. It does nothing to one that QEMU has stopped itself in the
// meantime. It waits for QEMU's answer even if ctx ends. Where that could not be said, the guest is not stopped.
func stop(ctx context.Context, c *qmp.Client) (stopped bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if c.Execute(ctx, "migrate-set-parameters", map[string]any{"max-bandwidth": uint64(lastPassBandwidth)}, nil) != nil {
		return false, nil
	}
	return true, c.Typed(ctx).Stop()
}

// stoppedForLastPass says whether a guest that is paused was stopped by endCopy.
func stoppedForLastPass(ctx context.Context, c *qmp.Client) (bool, error) {
	var now struct {
		Bandwidth uint64 `json:"max-bandwidth"`
	}
	err := c.Execute(ctx, "query-migrate-parameters", nil, &now)
	return now.Bandwidth == lastPassBandwidth, err
}
