package primary

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// degradation reports what a protected guest lacks, and when that is over. It is a protocol.Part, so it looks after each commit.
type degradation struct {
	protocol.NoPart
	*guest
	report  *reporter
	network *network
	input   *inputCopies

	// The session's watchers set these.
	diskFull   atomic.Bool // see endWithDisk
	throttled  atomic.Bool // see flowControl
	unbootable cause       // see watchStart
	outdated   cause       // see tellChanges

	reported  shortcomings // the cluster knows these
	reporting atomic.Bool  // one report at a time, or an old one could arrive last
}

// cause is a text for people that several goroutines use; empty: all is well.
type cause struct{ text atomic.Pointer[string] }

func (c *cause) set(text string) { c.text.Store(&text) }

func (c *cause) get() string {
	if text := c.text.Load(); text != nil {
		return *text
	}
	return ""
}

// shortcomings are compared to see whether there is news. The loss of input has no text here, because its figures change all the time.
type shortcomings struct {
	diskFull, unreachable, unbootable, outdated, throttled string
	losesInput                                             bool
}

// Ready forgets what was reported: the cluster has cleared it with the last session.
func (d *degradation) Ready(core.Protection) error {
	d.reported = shortcomings{}
	d.throttled.Store(false)
	return nil
}

// Committed reports a change.
func (d *degradation) Committed(e *protocol.Epoch) error {
	o, loss := e.Order, d.input.loss.problem
	now := shortcomings{unreachable: d.network.unreachable(), unbootable: d.unbootable.get(), outdated: d.outdated.get(), losesInput: loss != ""}
	if d.diskFull.Load() {
		now.diskFull = noRoom
	}
	if d.throttled.Load() {
		now.throttled = throttledCause
	}
	if o.Phase != core.Protected || o.Moving || now == d.reported || !d.reporting.CompareAndSwap(false, true) {
		return nil
	}
	c := core.Command{Kind: core.FullyProtected, Domain: o.Domain, Generation: o.Generation, Cause: d.reported.over(o.Backup)}
	if d.reported = now; now != (shortcomings{}) {
		all := []string{now.diskFull, now.unreachable, now.unbootable, now.outdated, now.throttled, loss}
		c.Kind, c.Cause = core.Degraded, strings.Join(slices.DeleteFunc(all, func(text string) bool { return text == "" }), "; ")
		d.log.Warn("the guest's protection is degraded", "cause", c.Cause)
	}
	d.report.tellThen(c, func() { d.reporting.Store(false) })
	return nil
}

// over is the text for the end of the worst of them.
func (s shortcomings) over(backup string) string {
	switch {
	case s.diskFull != "":
		return "the guest's disk has free space again"
	case s.unreachable != "":
		return "the guest is reachable again"
	case s.unbootable != "":
		return backup + " can boot the guest again"
	case s.throttled != "":
		return "the guest is no longer throttled"
	case s.outdated != "":
		return backup + " has an up-to-date replica again"
	}
	return "incoming packets are being copied to the backup host again"
}
