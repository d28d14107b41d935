package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// executor reaches the hosts of a cluster.
type executor interface {
	hosts() []string
	// run runs a shell script as root and returns what it prints.
	run(ctx context.Context, host, script string) (string, error)
	powerOff(ctx context.Context, host string) error
	powerOn(ctx context.Context, host string) error
	// down says whether a host that shuts itself down has done so.
	down(ctx context.Context, host string) bool
	// booted is told when a host has booted by itself.
	booted(host string) error
}

// standing is how things stand for a guest.
type standing struct {
	Time            time.Time
	Primary, Backup string
	Phase           core.Phase
	Generation      uint64
}

// done is one fault that was done, or could not be.
type done struct {
	step
	Host   string    `json:"host"`
	From   time.Time `json:"from"`
	Until  time.Time `json:"until"`
	Missed string    `json:"missed,omitempty"` // why it could not be done
	Stuck  string    `json:"stuck,omitempty"`  // why the host did not go down, or come back, as it does without hamgr
	Late   string    `json:"late,omitempty"`   // by how much its scripts were too slow

	heal func() error // ends a fault of the storage device or the switch
}

// injector does faults, one after another, and waits for their ends.
type injector struct {
	executor
	site catalogue.Site
	now  func(guest string) (standing, error)
	id   string // of this run; faults of a run are told by a number behind it

	allowance time.Duration // extends the limits of steps that copy or dump the memory of a large guest

	departures []departure // the fault of the run lasts until these have happened, or are overdue

	asking sync.Mutex // one question to now at a time: faults end while others begin
	off    sync.Map   // hosts that went down in this run: what was there to be undone went with them
}

const (
	// extra is how long a host may take to do or undo something.
	extra = 20 * time.Second
	look  = 50 * time.Millisecond
	// libvirtShutdown is how long libvirtd occasionally needs to exit, also on a host without hamgr.
	libvirtShutdown = 30 * time.Second
)

// inject does a schedule. What could not be done is in the answer; an error says that
// something could not be undone.
func (i *injector) inject(ctx context.Context, schedule []step) ([]done, error) {
	var steps []step
	for _, s := range schedule {
		if !s.spreads() {
			steps = append(steps, s.everywhere(len(i.hosts()))...)
			continue
		}
		now, err := i.standing(s.Guest)
		if err != nil {
			return nil, err
		}
		steps = append(steps, s.spread(i.hosts(), now)...)
	}
	out, errs := make([]done, len(steps)), make([]error, len(steps))
	var ends sync.WaitGroup
	defer ends.Wait()
	for n, s := range steps {
		i.awaitPhase(ctx, s)
		if err := sleep(ctx, s.After.Duration); err != nil {
			return nil, err
		}
		id := fmt.Sprintf("%s-%d", i.id, n)
		d := done{step: s, From: time.Now()}
		at, err := i.standing(s.Guest)
		if err == nil {
			d.Host, err = s.in(i.hosts(), at)
		}
		if err == nil {
			err = i.start(ctx, &d, id)
		}
		d.Until = time.Now()
		if err != nil {
			d.Missed = err.Error()
		}
		out[n] = d
		if err == nil && !s.Stays && (s.Lasts.Duration > 0 || s.fault.Then == catalogue.Reboots) {
			ends.Go(func() {
				err := i.end(ctx, &out[n], id)
				out[n].Until = time.Now()
				if err != nil && (s.fault.Then != "" || s.fault.Leave > 0) && ctx.Err() == nil {
					out[n].Stuck = err.Error()
					return
				}
				errs[n] = err
			})
		}
	}
	ends.Wait()
	for n, err := range errs {
		if err != nil {
			return out, fmt.Errorf("%s on %s: %w", steps[n].Fault, out[n].Host, err)
		}
	}
	return out, nil
}

// rest boots the hosts that had to stay off until the guests recovered.
func (i *injector) rest(ctx context.Context, did []done) error {
	for n := range did {
		if d := &did[n]; d.Stays && d.Missed == "" {
			if err := i.boot(ctx, d, fmt.Sprintf("%s-%d", i.id, n)); err != nil {
				return err
			}
			d.Until = time.Now()
		}
	}
	return nil
}

// awaitPhase waits for a guest to be in the phase of a step. It may never be: then the fault is done all the same.
func (i *injector) awaitPhase(ctx context.Context, s step) {
	if s.Phase != "" {
		_ = i.await(ctx, extra+i.allowance, "", func(context.Context) bool {
			at, err := i.standing(s.Guest)
			return err == nil && at.Phase == s.Phase
		})
	}
}

func (i *injector) standing(guest string) (standing, error) {
	i.asking.Lock()
	defer i.asking.Unlock()
	return i.now(guest)
}

func (i *injector) start(ctx context.Context, d *done, id string) error {
	if d.fault.External() && !d.fault.Power {
		return i.failDevice(ctx, d)
	}
	if d.fault.Do != "" {
		ctx, cancel := context.WithTimeout(ctx, extra+libvirtShutdown+i.allowance)
		defer cancel()
		if _, err := i.run(ctx, d.Host, script(d.fault, prelude(d.fault, i.site, d.Guest, id), d.Lasts.Duration)); err != nil {
			return err
		}
	}
	if d.fault.Power || d.fault.Then != "" {
		i.off.Store(d.Host, true)
	}
	if d.fault.Power {
		return i.powerOff(ctx, d.Host)
	}
	return nil
}

// sleep is for a time, or as long as ctx lasts.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// onlyParts reports whether each of the faults hits a part of a host, and leaves the rest running.
func onlyParts(faults []done) bool {
	return !slices.ContainsFunc(faults, func(d done) bool { return d.fault.Part == "" })
}

// hits reports whether the failed part is one that the guest would use on the host.
func (d done) hits(guest, host string) bool {
	return d.Host == host && (!d.fault.Pool || d.Guest == guest)
}
