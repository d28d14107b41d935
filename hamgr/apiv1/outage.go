package apiv1

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The ways in which a guest can be down.
const (
	downLost        = "lost"
	downWaiting     = "waiting"
	downWithHost    = "on an unreachable host"
	downWithReplica = "cut off from its replica"
	downBlocked     = "output blocked"
	downAfterStart  = "failed to start"
	downRecovering  = "recovering"
)

// outage describes a protected guest that should be serving its clients, and is down or may be down. Its phase does not
// always show that, because a guest stays protected until its failover is decided.
type outage struct {
	Guest string
	// Certain is false if the responding node cannot know whether the guest is down, for example without a leader.
	Certain bool
	Why     string    // for people; it may be empty
	Since   time.Time // zero if it is unknown

	way  string
	next string // what to do, unless a problem of the guest says that
}

// String returns a sentence such as "web1 is down (waiting)".
func (o outage) String() string { return o.verdict(GuestVerdict{}, guestReasons{}).Outage(o.Guest) }

// outages lists the guests that are down or may be down, by name.
type outages map[string]outage

// findOutages returns the outages of all guests, or of one guest if domain is not empty.
func (s Status) findOutages(domain string) outages {
	current := s.Leader != "" && s.Stale == nil // Otherwise this node may be the one that is cut off.
	nodes, failedStarts, routine := map[string]NodeStatus{}, map[string]string{}, map[string]bool{}
	for _, n := range s.Nodes {
		nodes[n.Name] = n
	}
	for _, p := range s.Problems {
		if p.Kind == problem.StartFailed {
			failedStarts[p.Guest] = p.Cause
		}
		if p.Routine {
			routine[p.Guest] = true
		}
	}

	all := outages{}
	for _, p := range s.Protections {
		if domain != "" && p.Domain != domain {
			continue
		}
		o := outage{Guest: p.Domain, Certain: current, Why: cmp.Or(p.Waiting, p.Reason), Since: p.Since}
		primary, backup := nodes[p.Primary], nodes[p.Backup]
		switch {
		case p.Phase == core.Lost:
			o.way = downLost
		case p.Waiting != "":
			o.way, o.Certain = downWaiting, current && p.Wait.Code != core.WaitLeaderIsolated
			if p.Phase != core.Off { // Its phase is older than the failure.
				o.Since = primary.missingSince()
			}
		case p.Phase != core.Off && primary.State == NodeSilent: // Only this node's link to the host may have failed.
			o = s.outageBehind(p, primary, downWithHost)
		case p.Phase == core.Protected && s.Leader == "" && backup.State == NodeSilent: // No leader can let it run solo.
			o = s.outageBehind(p, backup, downWithReplica)
		case p.Phase == core.Recovering && routine[p.Domain]: // It was off, and its start is no outage.
		case p.Phase == core.Recovering: // A host whose daemon has stopped may have started the guest before that.
			o.way, o.Certain = downRecovering, current && primary.State != NodeProcessDown
		case failedStarts[p.Domain] != "":
			o.way, o.Why = downAfterStart, failedStarts[p.Domain]
		default:
			o = s.blockedOutput(p.Protection, primary, backup)
		}
		if o.way != "" {
			all[p.Domain] = o
		}
	}
	return all
}

// outageBehind returns the possible outage of a guest that needs a host which this node cannot reach.
func (s Status) outageBehind(p ProtectionStatus, host NodeStatus, way string) outage {
	return outage{
		Guest: p.Domain, Why: s.Node + " cannot reach " + host.Name, Since: host.missingSince(), way: way,
		next: "check that host and its network",
	}
}

// blockedOutput returns the possible outage of a running guest whose packets wait for a daemon that has stopped, or for
// a lease that no leader renews. It returns the zero value for any other guest.
func (s Status) blockedOutput(p core.Protection, primary, backup NodeStatus) outage {
	if p.Phase == core.Off || p.Function {
		return outage{}
	}
	o := outage{Guest: p.Domain, way: downBlocked}
	waitsFor := func(host NodeStatus) outage {
		o.Why, o.Since = "its output waits for hamgr on "+host.Name+", which is not running", host.missingSince()
		o.next = "run systemctl start hamgr on " + host.Name
		return o
	}
	switch commits, lease := p.OutputNeedsCommits(), p.OutputNeedsLease(); {
	case primary.State == NodeProcessDown && (commits || lease):
		return waitsFor(primary)
	case s.Leader != "": // It renews the lease, and lets the guest run without its backup host.
	case backup.State == NodeProcessDown && commits:
		return waitsFor(backup)
	case lease:
		o.Why = "its output needs a lease, which " + p.Primary + " cannot renew without a leader"
		o.next = "restore the quorum, or see hamgr release --help"
		return o
	}
	return outage{}
}

// missingSince returns the time of the last heartbeat from a node that has stopped sending them, or the zero time.
func (n NodeStatus) missingSince() time.Time {
	if n.LastHeardMS == nil || n.State != NodeSilent && n.State != NodeProcessDown {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(*n.LastHeardMS) * time.Millisecond)
}

// String names a single guest that is down, and otherwise counts them. It is empty if there are no outages.
func (all outages) String() string {
	var down, doubtful []outage
	for _, o := range all {
		if o.Certain {
			down = append(down, o)
		} else {
			doubtful = append(doubtful, o)
		}
	}
	return strings.Trim(countOutages(down, "are")+"; "+countOutages(doubtful, "may be"), "; ")
}

func countOutages(list []outage, verb string) string {
	switch len(list) {
	case 0:
		return ""
	case 1:
		return list[0].String()
	}
	count := map[string]int{}
	for _, o := range list {
		count[o.way]++
	}
	var parts []string
	ways := []string{downLost, downWaiting, downWithHost, downWithReplica, downBlocked, downAfterStart, downRecovering}
	for _, way := range ways {
		if count[way] > 0 {
			parts = append(parts, fmt.Sprint(count[way], " ", way))
		}
	}
	return fmt.Sprintf("%d guests %s down (%s)", len(list), verb, strings.Join(parts, ", "))
}

func (all outages) conditions() Conditions {
	c := Conditions{}
	for name, o := range all {
		c[name] = o.verdict(GuestVerdict{}, guestReasons{}).Condition
	}
	return c
}
