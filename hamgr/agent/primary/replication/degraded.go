package replication

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A guest is degraded if it is protected, but something needs the operator's attention. For example, the guest is
// throttled, or a failover would lose incoming packets.

// degradation tells the cluster when a protected guest becomes degraded, and when it recovers.
type degradation struct {
	cluster     Cluster
	log         *slog.Logger
	unreachable func() string
	network     func(backup string) string
	diskErrors  func() string
	frozen      func() string

	// The session's watchers set these.
	diskPause  cause       // see diskPauses
	throttled  atomic.Bool // see flowControl
	bottleneck cause       // why it is throttled; see bottleneckWatch
	unbootable cause       // see watchBootable and watchResumable
	outdated   cause       // see definitionWatcher
	unaccepted cause       // see riskWatch

	reported  problems    // what the cluster was last told
	reporting atomic.Bool // a report is in flight; a second one could overtake it
}

// cause is the description of a problem, or "" if there is none. It is safe for concurrent use.
type cause struct{ text atomic.Pointer[string] }

func (c *cause) set(text string) { c.text.Store(&text) }

func (c *cause) get() string { return *cmp.Or(c.text.Load(), new("")) }

// problems is compared with the last report to detect changes. Lost input is a flag, because its description contains
// counters that change constantly.
type problems struct {
	diskPause, diskErrors, unreachable, unbootable, network, outdated, throttled, frozen, unaccepted string
	losesInput                                                                                       bool
}

// report sends any change to the cluster. loss describes lost copies of incoming packets, if there are any.
func (d *degradation) report(p core.Protection, loss string) {
	now := problems{
		unreachable: d.unreachable(), unbootable: d.unbootable.get(), outdated: d.outdated.get(),
		network: d.network(p.Backup), losesInput: loss != "", diskPause: d.diskPause.get(),
		throttled: d.bottleneck.get(), diskErrors: d.diskErrors(), frozen: d.frozen(), unaccepted: d.unaccepted.get(),
	}
	if p.Phase != core.Protected || p.Moving || now == d.reported || !d.reporting.CompareAndSwap(false, true) {
		return
	}

	c := core.Command{
		Kind: core.FullyProtected, Domain: p.Domain, Generation: p.Generation, Cause: d.reported.resolved(p.Backup),
	}
	d.reported = now
	if now != (problems{}) {
		all := []string{
			now.diskPause, now.diskErrors, now.frozen, now.unreachable, now.unbootable, now.network, now.outdated,
			now.throttled, loss, now.unaccepted,
		}
		all = slices.DeleteFunc(all, func(text string) bool { return text == "" })
		c.Kind, c.Cause = core.Degraded, strings.Join(all, "; ")
		d.log.Warn("the guest's protection is degraded", "cause", c.Cause)
	}
	d.cluster.Report(c, func() { d.reporting.Store(false) })
}

// resolved returns the message that announces the end of the most serious problem.
func (s problems) resolved(backup string) string {
	switch {
	case s.diskPause != "":
		return "the guest's disks accept its requests again"
	case s.diskErrors != "":
		return "the guest's disk requests no longer fail"
	case s.frozen != "":
		return "the guest's file systems are no longer frozen"
	case s.unreachable != "":
		return "the guest is reachable again"
	case s.unbootable != "":
		return backup + " can run the guest again"
	case s.network != "":
		return backup + " is connected to the guest's networks again"
	case s.throttled != "":
		return "the guest is no longer throttled"
	case s.outdated != "":
		return backup + " has an up-to-date replica again"
	case s.unaccepted != "":
		return "the guest no longer has a risk without consent"
	}
	return "incoming packets are being copied to the backup host again"
}
