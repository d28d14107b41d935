package problem

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// Facts are a node's observations, which the cluster state does not contain. A caller omits what it cannot observe.
type Facts struct {
	Now time.Time

	Starting string // why the node has no cluster state yet
	NoLeader string // why the node knows no leader
	Managers string // a weakness of the set of managers

	Down   map[string]string     // the nodes that have a fault, with words that complete "h2 is ..."
	Gone   map[string]bool       // those of them that have been unreachable for long, and may never return
	Guests map[string]GuestFacts // by name

	Limits        []core.Limit
	Shortages     []core.Shortage
	Network       []core.Unfit
	PendingReturn string   // which nodes still use the second network
	AlarmProblems []string // why alarms might not be delivered
}

// GuestFacts are the observations of one guest.
type GuestFacts struct {
	Waiting          string // what it waits for while it is down
	Copied           int    // the percentage of its sync that is complete, rounded down
	Asleep, Panicked bool
	Unreachable      string // why clients cannot reach it, unless the cluster state records that
	BlockedPort      string // why a bridge port of it or of its replica does not forward

	ClockLoss   float64 // the most that its clock loses, in seconds per minute
	TimerLoss   float64 // the most by which its timers run slow, in percent
	TimerAdvice string
}

// minClockLoss is the smallest ClockLoss that is a problem.
const minClockLoss = 0.5

// minTimerLoss is the smallest TimerLoss that is a problem.
const minTimerLoss = 5

// OfCluster returns all problems, in an order that does not change between calls. The list is never nil.
func OfCluster(s core.State, f Facts) []Problem {
	list := []Problem{}
	if f.NoLeader != "" {
		list = append(list, NoLeader.with(details{cause: f.NoLeader}))
	} else if f.Starting != "" {
		list = append(list, Starting.with(details{cause: f.Starting}))
	}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		if p.Phase != core.Protected {
			p.Reason = s.Because(p)
		}
		facts := f.Guests[name]
		if waitsForStorage(s, p) { // The storage is the problem, and a guest agent would not help.
			facts.ClockLoss, facts.TimerLoss = 0, 0
		}
		p = p.ForAdvice(f.Down[p.Primary] != "")
		list = append(list, withSingleCopy(withRoutineStart(OfGuest(p, facts, f.Now), p, f), s, p, f)...)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		list = append(list, ofNode(s, name, f)...)
		list = append(list, ofParts(s, name)...)
	}
	list = append(list, ofRedundancy(s, f)...)
	list = append(list, ofFormerGuests(s)...)
	return append(list, ofScaleGroups(s)...)
}

// OfGuest returns the problems of a protected guest. Being off is not a problem.
func OfGuest(p core.Protection, f GuestFacts, now time.Time) (list []Problem) {
	if f.Waiting != "" {
		list = append(list, Waiting.with(details{
			guest: p.Domain, host: p.Primary, headline: p.Domain, cause: f.Waiting,
		}))
	}
	if kind, ok := ofPhase[p.Phase]; ok && (f.Waiting == "" || kind == Lost) {
		cause := p.Reason
		if kind == Syncing && p.Refused[p.Backup] != "" { // Otherwise the reason would vanish with each attempt.
			cause = "the previous attempt has failed: " + p.Refused[p.Backup]
		}
		if kind == Syncing && f.Copied > 0 {
			cause = fmt.Sprintf("more than %d%% copied", f.Copied)
		}
		if kind == Solo && p.Pinned != "" {
			cause = strings.TrimPrefix(cause+"; its backup host is pinned to "+p.Pinned+
				", so no other host can take its replica", "; ")
		}
		headline := fmt.Sprintf("%s is %s", p.Domain, p.Phase)
		list = append(list, kind.with(details{guest: p.Domain, host: p.Primary, headline: headline, cause: cause}))
	}

	if state, advice := paused(p, f); state != "" {
		d := details{guest: p.Domain, host: p.Primary, headline: p.Domain + " is " + state}
		list = append(list, Paused.with(d).advising(advice))
	}
	add := func(kind Kind, host, cause string) {
		headline := p.Domain
		if p.Phase == core.Protected && Kinds[kind].degrades {
			headline += " is degraded"
		}
		list = append(list, kind.with(details{guest: p.Domain, host: host, headline: headline, cause: cause}))
	}

	for _, fault := range p.Faults(now) {
		add(ofFault[fault.Kind], fault.Host, fault.Text)
	}
	if f.Unreachable != "" {
		add(Unreachable, p.Primary, f.Unreachable)
	}
	if f.BlockedPort != "" {
		add(PortBlocked, p.Primary, f.BlockedPort)
	}
	if f.ClockLoss >= minClockLoss {
		add(ClockDrift, p.Primary, fmt.Sprintf("its clock loses up to %.1f s per minute", f.ClockLoss))
	}
	if f.TimerLoss >= minTimerLoss {
		cause := fmt.Sprintf("its timers run up to %.0f%% slow", f.TimerLoss)
		d := details{guest: p.Domain, host: p.Primary, headline: p.Domain, cause: cause}
		list = append(list, SlowTimers.with(d).advising(f.TimerAdvice))
	}

	if sharedImagesOutdated(p) && !hasCurrentBackup(p, now) {
		cause := "its images on shared storage are outdated, and so are the storage server's backups of them: " +
			p.Shared
		stale := StaleShare.with(details{guest: p.Domain, headline: p.Domain, cause: cause})
		list = append(list, stale.advising(scheduleAdvice(p)))
	}
	return list
}

// withRoutineStart rewords the problem of a guest's phase during an ordinary start. The guest still lacks its replica.
func withRoutineStart(list []Problem, p core.Protection, f Facts) []Problem {
	if !p.StartsNormally(f.Now) || f.NoLeader != "" || f.Down[p.Primary] != "" {
		return list
	}
	headline := p.Domain + " is starting"
	if p.Phase == core.Solo {
		headline = p.Domain + " has started, and has no replica yet"
	}
	for i, found := range list {
		if found.Kind == ofPhase[p.Phase] {
			list[i] = found.Kind.with(details{guest: p.Domain, host: p.Primary, headline: headline, cause: found.Cause})
			list[i].Routine = true
		}
	}
	return list
}

// sharedImagesOutdated reports whether a guest has images on shared storage that no longer receive its writes.
func sharedImagesOutdated(p core.Protection) bool {
	return p.Shared != "" && (!p.CopyShared || p.LeftShared)
}

// hasCurrentBackup reports whether a guest is backed up regularly, and its last backup has succeeded in time.
func hasCurrentBackup(p core.Protection, now time.Time) bool {
	return p.Backups.OverdueAfter > 0 && !p.Backups.Succeeded.IsZero() && p.Backups.Problem(now) == ""
}

// scheduleAdvice returns the command that schedules a guest's backups to the share with its first shared image.
func scheduleAdvice(p core.Protection) string {
	var target string
	if disks := core.ParseSharedDisks(p.Shared); len(disks) > 0 {
		target = disks[0].Target
	}

	dir := "DIRECTORY" // QEMU reaches some images over the network.
	if image := p.Origins[target].Path; filepath.IsAbs(image) && !strings.HasPrefix(image, "/dev/") {
		dir = filepath.Join(filepath.Dir(image), "hamgr-backups")
	}
	return fmt.Sprintf("run hamgr backup %s %s --nightly --keep-daily 7", shell.Arg(p.Domain), shell.Arg(dir))
}

// paused says why a guest does not execute, and how to continue it. The state is empty if the guest is not paused.
func paused(p core.Protection, f GuestFacts) (state, advice string) {
	name := shell.Guest(p.Domain, p.UUID)
	switch {
	case f.Asleep:
		return "asleep (suspended to RAM)", fmt.Sprintf("to wake it, run virsh dompmwakeup %s on %s", name, p.Primary)
	case f.Panicked:
		return "paused after a kernel panic",
			fmt.Sprintf("to reboot it, run virsh reset %s and virsh resume %[1]s on %s", name, p.Primary)
	case p.Suspended:
		return "suspended", "to continue, run virsh resume " + name
	}
	return "", ""
}

// MayBeDown reports whether an operator has drained a node, so that its absence is no problem.
func MayBeDown(n core.Node) bool { return n.Drained && !n.Reported }

// ofNode returns the problems of a host or witness.
func ofNode(s core.State, name string, f Facts) (list []Problem) {
	n, down := s.Nodes[name], f.Down[name]
	if n.Silent && down == "" {
		down = "unreachable"
	}
	switch {
	case MayBeDown(n):
	case down != "" && n.Witness:
		list = append(list, WitnessDown.with(details{host: name, headline: name + " is " + down}))
	case down != "":
		p := HostDown.with(details{host: name, headline: name + " is " + down})
		if f.Gone[name] {
			p.Advice += `; if it cannot be repaired, see "Replace a host" in docs/recipes.md`
		}
		list = append(list, p)
	case n.Leaving:
		list = append(list, HostStopping.with(details{host: name, headline: name + " is shutting down or rebooting"}))
	}
	if r, failing := s.Failing(name, f.Now); failing || n.Reported {
		headline, cause := "a monitor reported a failure of "+name, ""
		if n.Reported {
			headline = name + " is drained because a monitor reported a failure"
		}
		if failing {
			cause = r.Type + " from " + r.Monitor
		}
		reported := HostReported.with(details{host: name, headline: headline, cause: cause})
		reported.Missing = n.Reported
		list = append(list, reported)
	}
	if n.Problem != "" {
		list = append(list, HostProblem.with(details{host: name, headline: name, cause: n.Problem}))
	}
	return list
}

// ofRedundancy returns the problems that would make the next failure worse.
func ofRedundancy(s core.State, f Facts) []Problem {
	list := OfLimits(f.Limits)
	managerDown := slices.ContainsFunc(s.Voters(), func(name string) bool { return f.Down[name] != "" })
	// While all managers are up, their number is the operator's choice and not a problem.
	if f.Managers != "" && len(f.Limits) == 0 && managerDown {
		list = append(list, LastVote.with(details{cause: f.Managers}))
	}
	for _, short := range f.Shortages {
		if !short.FailedPart { // The remedy is the repair, and not another host.
			list = append(list, NoCapacity.with(details{host: short.Node, cause: short.String()}))
		}
	}
	for _, fault := range f.Network {
		list = append(list, Network.with(details{host: fault.Node, headline: "network", cause: fault.Why}))
	}
	if f.PendingReturn != "" {
		list = append(list, Detour.with(details{headline: "network", cause: f.PendingReturn}))
	}
	for _, why := range f.AlarmProblems {
		list = append(list, Receiver.with(details{cause: why}))
	}
	return list
}

// OfLimits returns one problem for each host of each limit. The hosts of one limit share their message.
func OfLimits(limits []core.Limit) (list []Problem) {
	for _, l := range limits {
		kind := AtRisk
		if len(l.Guests) == 0 {
			kind = LastVote
		}
		for _, host := range l.Nodes {
			list = append(list, kind.with(details{host: host, cause: l.String()}))
		}
	}
	return list
}

// ofFormerGuests returns the problems of guests whose protection has ended.
func ofFormerGuests(s core.State) (list []Problem) {
	for _, name := range slices.Sorted(maps.Keys(s.Ended)) {
		if _, protected := s.Protections[name]; protected {
			continue
		}
		e := s.Ended[name]
		if e.Again {
			list = append(list, OfUnprotected(name, e.Primary, e.ShutDown))
		}
		if e.OlderDisks != "" {
			list = append(list, OlderDisks.with(details{
				guest: name, host: e.OlderOn, headline: name + " on " + e.OlderOn, cause: e.OlderDisks,
			}))
		}
	}
	return list
}

// OfUnprotected returns the problem of a guest that runs again, after a shutdown ended its protection.
func OfUnprotected(guest, host string, shutDown time.Time) Problem {
	return Unprotected.with(details{
		guest:    guest,
		host:     host,
		headline: guest + " is running unprotected on " + host,
		cause:    "it was shut down or saved at " + shutDown.Format(time.RFC3339),
	})
}

// ofScaleGroups returns the members that should receive flows, but are off.
func ofScaleGroups(s core.State) (list []Problem) {
	for _, name := range slices.Sorted(maps.Keys(s.ScaleGroups)) {
		g := s.ScaleGroups[name]
		for _, i := range g.Serve {
			if m := g.Members[i]; m.Phase == core.MemberOff {
				list = append(list, MemberDown.with(details{
					guest: name, host: s.MemberNode(m), headline: "scale group " + name, cause: m.Domain + " is off",
				}))
			}
		}
	}
	return list
}
