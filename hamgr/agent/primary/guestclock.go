package primary

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest's clock stops with the guest, at each checkpoint. The guest gets that time back through its agent, in steps
// forward. They are not as small as they could be: at each, systemd-timesyncd in the guest asks its time server, which SNTP
// allows once in 15 s.
const (
	clockTick  = 2 * time.Second
	clockEvery = 16 * time.Second
	// clockLeast is what is worth a step.
	clockLeast = 100 * time.Millisecond
	// clockSlack is what may be missing beside the pauses that were measured: clocks drift, and are not read at one moment.
	clockSlack = 150 * time.Millisecond
	// startSlack is for the beginning of a session, where nobody measures for how long the guest is paused.
	startSlack = time.Second
	// An agent that does not answer is asked again after clockRetry, and then ever more seldom.
	clockRetry     = clockTick
	clockRetryMost = 2 * time.Minute
	// oweFor is how soon its agent must answer for a restored guest to get back what its failover has taken: later, others may
	// have seen to that.
	oweFor = 20 * time.Second
)

// guestClock keeps the clock of a guest that runs here. It belongs to the guest's primary and ends with it. No checkpoint waits
// for it. It keeps the distance to this host's clock, as a guest may live in another time. Who else sets the guest's clock, sets
// that distance: a program in the guest, or its user.
type guestClock struct {
	log    *slog.Logger
	runs   func() bool                                 // the guest, here
	paused func() (all time.Duration, sessions uint64) // for checkpoints
	read   func(context.Context) (domain.Ahead, error)
	set    func(ctx context.Context, ahead time.Duration) error

	began    time.Time
	counted  time.Duration // of paused
	sessions uint64
	pause    time.Duration // before the agent is asked again; 0: it has answered
	again    time.Time

	mu       sync.Mutex // guards what follows
	known    bool
	ahead    time.Duration // of this host's clock; so the guest's is to be
	stood    time.Duration // for so long the guest has been paused since the clocks were compared
	slack    time.Duration // that may be missing beside that
	compared time.Time
	problem  string // why the clock is not kept; empty: it is, or nobody has tried yet
}

func (g *guest) newClock() *guestClock {
	host := g.node.Libvirt
	return &guestClock{
		log: g.log, paused: g.stats.paused,
		runs: func() bool { _, runs := g.runsHere(); return runs },
		read: func(ctx context.Context) (domain.Ahead, error) { return host.GuestClock(ctx, g.domain) },
		set:  func(ctx context.Context, ahead time.Duration) error { return host.SetGuestClock(ctx, g.domain, ahead) },
	}
}

// Stood notes for how long a guest was paused that was restored here: since its last checkpoint.
func (j *Job) Stood(d time.Duration) { j.clock.owe(d) }

func (c *guestClock) owe(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stood += d
}

func (c *guestClock) run(ctx context.Context) {
	c.began = time.Now()
	for wait.Sleep(ctx, clockTick) == nil {
		if c.runs() {
			c.round(ctx)
		}
	}
}

func (c *guestClock) round(ctx context.Context) {
	now := time.Now()
	if !c.due(now) || now.Before(c.again) {
		return
	}
	is, err := c.read(ctx)
	if err == nil {
		if behind, ahead := c.compare(is); behind >= clockLeast/2 {
			if err = c.set(ctx, ahead); err != nil {
				c.owe(behind)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.pause, c.problem = 0, ""
		return
	}
	if c.problem == "" && ctx.Err() == nil {
		c.log.Info("could not correct the guest's clock", "err", err)
	}
	c.pause = min(max(clockRetry, 2*c.pause), clockRetryMost)
	c.again, c.problem = time.Now().Add(c.pause), err.Error()
}

// due counts for how long the guest has been paused, and says that the clocks are to be compared.
func (c *guestClock) due(now time.Time) bool {
	paused, sessions := c.paused()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stood += paused - c.counted; !c.known && now.Sub(c.began) > oweFor {
		c.stood = 0
	}
	if sessions != c.sessions {
		c.slack = startSlack
	}
	c.counted, c.sessions = paused, sessions
	return !c.known || c.stood >= clockLeast && now.Sub(c.compared) >= clockEvery
}

// compare returns by how much the guest's clock is behind because the guest has been paused, and how it is to be set.
func (c *guestClock) compare(is domain.Ahead) (behind, ahead time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.known {
		c.known, c.ahead = true, is.From+c.stood
	}
	behind = max(0, c.ahead-is.To)
	stood, most := c.stood, c.stood+c.stood/4+c.slack+clockSlack
	c.stood, c.slack, c.compared = 0, 0, time.Now()
	switch {
	case is.From > c.ahead, behind > most: // somebody else has set it
		c.ahead = is.From
		return 0, c.ahead
	case behind < stood/2: // something else makes up for the pauses: chrony, or a processor's counter that goes on
		c.stood = behind
		return 0, c.ahead
	}
	return behind, c.ahead
}

// describe adds to x what people want to know of the clock.
func (c *guestClock) describe(x *Stats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.ClockKept, x.ClockProblem = c.known && c.problem == "", c.problem
	if x.ClockKept {
		x.ClockBehind = float64(c.stood.Microseconds()) / 1000
	}
}
