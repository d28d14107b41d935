package core

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file lists the legal states. Tests check them after every command. Apply neither checks nor repairs them,
// because old logs must replay identically.
//
// These combinations look wrong, but are legal, and readers must expect them:
//
//   - Keeper is the primary after a failed restore has given a move back. Placement never chooses the primary.
//   - Stopped survives a GiveBack, although it describes the other host. It counts only while the guest is lost, and
//     MarkLost sets it again.
//   - A seed is on a host that has diverged. Assign refuses that host.
//   - HandedOver outlasts the confirmation, and MovedFrom outlasts its Keeper.
//   - A guest names a host that has been removed. See WithoutRemovedReplicas.

// rule is a named constraint on a T.
type rule[T any] struct {
	name  string
	holds func(T) bool
}

// guestRules hold for every protection.
var guestRules = []rule[*Protection]{
	// Ownership.
	{"a guest has a primary and a generation", func(p *Protection) bool {
		return p.Primary != "" && p.Generation > 0
	}},
	{"the phase is known", func(p *Protection) bool {
		return p.runs() || p.in(Recovering, Lost, Off)
	}},
	{"exactly the replicated guests have a backup host", func(p *Protection) bool {
		return (p.Backup != "") == p.in(Syncing, Protected)
	}},
	{"the primary is not its own backup host", func(p *Protection) bool {
		return p.Backup != p.Primary && p.Pinned != p.Primary
	}},
	{"a pinned guest has no other backup host", func(p *Protection) bool {
		return p.Pinned == "" || p.Backup == "" || p.Backup == p.Pinned
	}},
	{"a protected guest's output is fenced", func(p *Protection) bool {
		return p.Phase != Protected || p.OutputFenced
	}},
	{"a stopped guest's output is not fenced", func(p *Protection) bool {
		return p.Phase != Off || !p.OutputFenced
	}},

	// Recovery.
	{"a former primary is another host, and counts only until the guest runs", func(p *Protection) bool {
		return p.Former == "" || p.Former != p.Primary && p.in(Recovering, Lost)
	}},
	{"only a recovering guest has a cold start", func(p *Protection) bool {
		return !p.ColdStart || p.Phase == Recovering
	}},
	{"a start is a cold start without a former primary", func(p *Protection) bool {
		return !p.Starting || p.ColdStart && p.Former == ""
	}},
	{"a guest that has not started on its primary is lost or restarting", func(p *Protection) bool {
		return !p.NotStarted || p.Phase == Lost || p.Recovery() == RecoveryRestart
	}},
	{"a running guest has neither stopped nor lost its host", func(p *Protection) bool {
		return !p.runs() || !p.Stopped && !p.Booted
	}},
	{"only a running guest is ready", func(p *Protection) bool {
		return p.ReadyIn == "" || p.runs()
	}},
	{"a protected guest has no restarts or refusals on record", func(p *Protection) bool {
		return p.Phase != Protected || p.Starts+p.Refusals+len(p.Refused) == 0
	}},

	// Confirmation, and unflushed disks.
	{"a provisional failover has a host to return to", func(p *Protection) bool {
		return !p.Provisional && !p.HandedOver || p.Former != ""
	}},
	{"only a guest that was handed over waits on its former host", func(p *Protection) bool {
		return !p.FormerPaused || p.HandedOver
	}},
	{"unflushed disks name another host with the previous ones", func(p *Protection) bool {
		return p.Unflushed == Unflushed{} || p.Unflushed.Previous != "" && p.Unflushed.Previous != p.Unflushed.Host
	}},
	{"a running guest has unflushed disks only on its primary", func(p *Protection) bool {
		return !p.runs() || p.Unflushed.Host == "" || p.HasUnflushedDisks()
	}},

	{"only a guest that is off has a missing image", func(p *Protection) bool {
		return p.Phase == Off || p.MissingImage == ""
	}},

	// Moves and seeds.
	{"only a protected guest is moving or degraded", func(p *Protection) bool {
		return p.Phase == Protected || !p.Moving && p.Degraded == ""
	}},
	{"a destination is another host, for a running guest that is not moving yet", func(p *Protection) bool {
		return p.Destination == "" || p.Destination != p.Primary && p.runs() && !p.Moving
	}},
	{"the terms of a handover end with it", func(p *Protection) bool {
		return p.Moving || !p.LiveOnly && !p.Rescue
	}},
	{"the terms of a move end with it", func(p *Protection) bool {
		return p.Move == PendingMove{} || p.movePending()
	}},
	{"a reboot is needed only between two handovers", func(p *Protection) bool {
		return p.NeedsReboot == "" || p.Phase == Protected && !p.Moving
	}},
	{"a failback names its host", func(p *Protection) bool {
		return p.Failback == Failback{} || p.Failback.Host != ""
	}},
	{"a seed belongs to a protected guest, and is on a third host", func(p *Protection) bool {
		third := p.Seed.Host != "" && p.Seed.Host != p.Primary && p.Seed.Host != p.Backup
		return p.Seed == SeedState{} || p.Phase == Protected && third
	}},
	{"a ready seed has no problem", func(p *Protection) bool {
		return !p.Seed.Ready || p.Seed.Problem == ""
	}},
	{"a transfer belongs to a guest that is off, and goes to another host", func(p *Protection) bool {
		return reflect.ValueOf(p.Transfer).IsZero() || p.Phase == Off && p.Transfer.Host != "" && p.Transfer.Host != p.Primary
	}},
	{"a requested transfer is a move", func(p *Protection) bool {
		return p.Transfer.Move || !p.Transfer.Requested && p.Transfer.Home == ""
	}},

	// Other copies of the disks.
	{"a protected or lost guest has no resync source", func(p *Protection) bool {
		return p.Keeper == "" && p.MovedFrom == "" || !p.in(Protected, Lost)
	}},
	{"an unfinished copy counts only until the guest has a replica", func(p *Protection) bool {
		return p.Unfinished == "" || p.in(Solo, Syncing)
	}},
	{"a protected guest has no stale replica", func(p *Protection) bool {
		return p.Phase != Protected || p.Spare == Spare{}
	}},
	{"a stale replica is complete only until the guest may write", func(p *Protection) bool {
		return !p.Spare.Complete || p.Phase == Off || p.Recovery() == RecoveryBootStaleReplica
	}},
	{"a replica that failed to boot is stale once the guest runs", func(p *Protection) bool {
		return p.Spare.NotBooted == "" || !p.runs()
	}},
	{"neither the primary nor the backup host has diverged", func(p *Protection) bool {
		return !slices.Contains(p.Diverged, p.Primary) && !slices.Contains(p.Diverged, p.Backup)
	}},
	{"the chosen copy is the primary's or a diverged one", func(p *Protection) bool {
		return p.Chosen == "" || p.Chosen == p.Primary || slices.Contains(p.Diverged, p.Chosen)
	}},
	{"a host reports its images once", func(p *Protection) bool {
		sameHost := func(a, b ImageHost) bool { return a.Name == b.Name }
		return len(slices.CompactFunc(slices.Clone(p.ImageHosts), sameHost)) == len(p.ImageHosts)
	}},

	// Unbuffered traffic.
	{"only a replicated guest waits for its bypass to close", func(p *Protection) bool {
		return p.Bypass == Bypass{} || p.in(Syncing, Protected) && !p.MayBypass()
	}},

	// Requests.
	{"only a replicated guest waits for another mode", func(p *Protection) bool {
		return p.WantedMode == "" || p.WantedMode != p.Mode && p.in(Syncing, Protected)
	}},
	{"no session changes to or from restart mode", func(p *Protection) bool {
		return p.WantedMode == "" || p.WantedMode != ModeRestart && p.Mode != ModeRestart
	}},
	{"a power request has at most one outcome", func(p *Protection) bool {
		return !p.Power.Done || p.Power.Abandoned == ""
	}},
	{"a stopped guest has no pending stop", func(p *Protection) bool {
		return p.Phase != Off || !p.Power.Pending() || p.Power.Reboot
	}},
}

// clusterRules hold for the state as a whole.
var clusterRules = []rule[*State]{
	{"a guest is stored under its name", func(s *State) bool {
		return holdsForAll(s.Protections, func(name string, p Protection) bool { return p.Domain == name })
	}},
	{"exactly the guests that restart on loss have a definition", func(s *State) bool {
		return holdsForAll(s.Protections, func(name string, p Protection) bool {
			return (p.OnLoss == OnLossRestart) == (s.Definitions[name] != "")
		})
	}},
	{"a host is marked and drained while a monitor's report drains it", func(s *State) bool {
		return holdsForAll(s.Nodes, func(name string, n Node) bool {
			return n.Reported == s.reportDrains(name) && (!n.Reported || n.Drained)
		})
	}},
	{"monitors drain at most one host", func(s *State) bool {
		only := s.autoDrainedHost()
		return holdsForAll(s.Nodes, func(name string, n Node) bool { return !n.Reported || name == only })
	}},
	{"only members have reports about their parts", func(s *State) bool {
		return holdsForAll(s.Parts, func(host string, _ []PartRecord) bool { return s.Nodes[host].Name != "" })
	}},
	{"the histories are bounded", func(s *State) bool {
		return len(s.Events) <= eventsKept && len(s.Ended) <= endedKept && len(s.Reports) <= reportsKept
	}},
}

// CheckInvariants returns an error that names every rule which the state breaks, or nil if the state is legal.
func (s State) CheckInvariants() error {
	broken := brokenRules(clusterRules, &s)
	for name, p := range s.Protections {
		for _, r := range brokenRules(guestRules, &p) {
			broken = append(broken, fmt.Sprintf("%s (%s is %s on %s)", r, name, p.Phase, p.Primary))
		}
	}
	if len(broken) == 0 {
		return nil
	}
	slices.Sort(broken)
	return fmt.Errorf("the state breaks these rules: %s", strings.Join(broken, "; "))
}

func brokenRules[T any](rules []rule[T], value T) (names []string) {
	for _, r := range rules {
		if !r.holds(value) {
			names = append(names, r.name)
		}
	}
	return names
}

func holdsForAll[V any](m map[string]V, holds func(string, V) bool) bool {
	for key, value := range m {
		if !holds(key, value) {
			return false
		}
	}
	return true
}

func (p *Protection) in(phases ...Phase) bool { return slices.Contains(phases, p.Phase) }
