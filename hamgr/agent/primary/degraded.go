package primary

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// A guest is degraded if it is protected, but something needs the operator's attention. For example, the guest is
// throttled, or a failover would lose incoming packets.

// degradation tells the cluster when a protected guest becomes degraded, and when it recovers. It is a protocol.Part,
// and checks for changes after each commit.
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

	reported  problems    // what the cluster was last told
	reporting atomic.Bool // a report is in flight; a second one could overtake it
}

// cause is the description of a problem, or "" if there is none. It is safe for concurrent use.
type cause struct{ text atomic.Pointer[string] }

func (c *cause) set(text string) { c.text.Store(&text) }

func (c *cause) get() string {
	if text := c.text.Load(); text != nil {
		return *text
	}
	return ""
}

// problems is compared with the last report to detect changes. Lost input is a flag, because its description contains
// counters that change constantly.
type problems struct {
	diskFull, unreachable, unbootable, outdated, throttled string
	losesInput                                             bool
}

// Ready forgets the last report, because the cluster clears it at the end of a session.
func (d *degradation) Ready(core.Protection) error {
	d.reported = problems{}
	d.throttled.Store(false)
	return nil
}

// Committed reports any change to the cluster.
func (d *degradation) Committed(e *protocol.Epoch) error {
	o, loss := e.Order, d.input.loss.problem
	now := problems{
		unreachable: d.network.unreachable(), unbootable: d.unbootable.get(), outdated: d.outdated.get(),
		losesInput: loss != "",
	}
	if d.diskFull.Load() {
		now.diskFull = diskFullCause
	}
	if d.throttled.Load() {
		now.throttled = throttledCause
	}
	if o.Phase != core.Protected || o.Moving || now == d.reported || !d.reporting.CompareAndSwap(false, true) {
		return nil
	}
	c := core.Command{
		Kind: core.FullyProtected, Domain: o.Domain, Generation: o.Generation, Cause: d.reported.resolved(o.Backup),
	}
	d.reported = now
	if now != (problems{}) {
		all := []string{now.diskFull, now.unreachable, now.unbootable, now.outdated, now.throttled, loss}
		all = slices.DeleteFunc(all, func(text string) bool { return text == "" })
		c.Kind, c.Cause = core.Degraded, strings.Join(all, "; ")
		d.log.Warn("the guest's protection is degraded", "cause", c.Cause)
	}
	d.report.tellThen(c, func() { d.reporting.Store(false) })
	return nil
}

// resolved returns the message that announces the end of the most serious problem.
func (s problems) resolved(backup string) string {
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
