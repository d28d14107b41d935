package protocol

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Clock decides when an epoch ends. With a budget it ends when the guest has sent something, as somebody waits for that. A checkpoint
// stops the guest, so there is a limit to the share of its time that this may take from it. Quiet times save for busy ones. A guest that has
// nothing to do loses nothing by standing still: it waits for an answer to what it has sent, and the sooner that leaves, the better.
// Without output nobody waits, and an epoch lasts longer. Without a budget all epochs are equally long.
//
// Deprecated: hamgr no longer uses a pause budget, and its pacing rule is not exported.
type Clock struct {
	Epoch  time.Duration // their length without a budget; with one output does not wait longer than core.LongWait of it
	Most   time.Duration // an epoch without output is not longer
	Budget float64       // the share of its time that standing still may take from the guest; 0: epochs have a fixed length

	began time.Time     // the epoch under way
	end   time.Time     // of it, as things are
	due   time.Time     // when it ends if its output waits since it began, whatever the budget
	quiet time.Duration // the length of an epoch without output
	sent  bool          // the guest has sent something in it
	saved time.Duration // for which it may stand still, when the epoch began
	pause time.Duration // for which it stands still for a short epoch

	// IdleShare is the share of its vCPUs' time that the guest has recently left unused. It makes pauses cheaper.
	IdleShare float64

	Idle   bool // the guest had nothing to do when it was stopped last
	Costly bool // the last checkpoint took long to commit, or the backup keeps much of the guest's input

	// Small says that the last checkpoint had few pages. If it was slow nevertheless, the host is busy, and shorter
	// epochs would only add to its load.
	Small bool
}

// End is when the epoch under way ends, as things are.
func (c *Clock) End() time.Time { return c.end }

// savings is the time whose budget a quiet guest saves up.
const savings = time.Second

// Start begins with an epoch.
func (c *Clock) Start(now time.Time) {
	c.quiet, c.saved = c.Epoch, 0
	c.began, c.end, c.due, c.sent = now, now.Add(c.Epoch), now.Add(c.Epoch), false
}

// Output notes that the guest has sent something: the epoch ends as soon as the budget allows, or has lasted for long.
func (c *Clock) Output(now time.Time) {
	c.sent, c.end = true, now
	if lacking := c.cost(c.pause) - c.savedAt(now); lacking > 0 {
		c.end = now.Add(time.Duration(float64(lacking) / c.Budget))
	}
	if c.end.After(c.due) {
		c.end = slices.MaxFunc([]time.Time{c.due, now}, time.Time.Compare)
	}
}

// mostPaused is the share of the time for which a guest with idle vCPUs may be paused, unless its budget is larger.
// Without this limit, a single busy thread in a large guest could be starved.
const mostPaused = 0.5

// cost is what a pause takes from the budget. A fully busy guest is charged the whole pause. The charge falls with the
// load of its vCPUs, so that the guest may be paused for mostPaused when they are half idle. A charge in proportion to
// the load would leave a guest with one busy vCPU of two too few checkpoints for 20 requests per second.
func (c *Clock) cost(pause time.Duration) time.Duration {
	if c.Budget == 0 {
		return pause
	}
	allowed := c.Budget + max(mostPaused-c.Budget, 0)*min(2*c.IdleShare, 1)
	return time.Duration(float64(pause) * c.Budget / allowed)
}

// savedAt is for how long the guest may stand still at a time.
func (c *Clock) savedAt(now time.Time) time.Duration {
	most := time.Duration(c.Budget * float64(savings))
	return min(c.saved+time.Duration(c.Budget*float64(now.Sub(c.began))), most)
}

// Next begins the next epoch, after the guest has stood still for paused.
func (c *Clock) Next(now time.Time, paused time.Duration) {
	last := c.end
	if now.Before(last) { // it has ended early
		last = now
	}
	if c.Budget == 0 {
		c.due = nextEnd(last, now, c.Epoch)
		c.began, c.end = now, c.due
		return
	}
	c.due = now.Add(core.LongWait * c.Epoch)
	if c.saved = c.savedAt(now); !c.Idle {
		c.saved = max(c.saved-c.cost(paused), -time.Duration(c.Budget*float64(savings)))
	}
	c.adapt(now.Sub(c.began), paused)
	c.began, c.end, c.sent = now, now.Add(c.quiet), false
}

// adapt makes epochs without output longer, as long as their checkpoints do not stop the guest for much longer than others, nor for longer
// than output may wait: what the guest has changed meanwhile is read and sent then. Shorter ones would stop it more often. After output they
// are short at first: the backup hears soon that it has left.
func (c *Clock) adapt(lasted, paused time.Duration) {
	switch {
	case lasted <= 2*c.Epoch: // the fading least: a busy machine is not the guest's fault
		if c.pause == 0 || paused < c.pause {
			c.pause = paused
		}
		c.pause += (paused - c.pause) / 16
	case !c.Small && paused > max(2*c.pause+5*time.Millisecond, c.Epoch):
		c.Costly = true
	}
	switch {
	case c.sent:
		// A checkpoint that nobody waits for may use at most half of the budget.
		c.quiet = min(max(c.Epoch, time.Duration(2*float64(c.cost(c.pause))/c.Budget)), core.LongWait*c.Epoch)
	case c.Costly:
		c.quiet = max(c.Epoch, c.quiet/2)
	default:
		c.quiet = min(2*c.quiet, max(c.Most, c.Epoch))
	}
}

// nextEnd is when an epoch is to end that follows on one which was to end at last. The ends keep to
// a plan: otherwise the time that a checkpoint takes would make each epoch longer. After an end so
// late that the next epoch would be less than half of one, a new plan begins.
func nextEnd(last, now time.Time, epoch time.Duration) time.Time {
	if next := last.Add(epoch); next.Sub(now) > epoch/2 {
		return next
	}
	return now.Add(epoch)
}
