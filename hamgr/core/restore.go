package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file restores a saved cluster state after most managers have lost their disks. Guests may have kept running
// meanwhile, and a guest can have isolated leftover copies on other hosts, so the hosts are asked what they run.
//
// A protection is the cluster's record of one protected guest. Its generation is a counter that increases whenever the
// guest's primary or backup host changes, and a session is the replication between those hosts in one generation.

// Note is a host's local record of its latest role in a protection. The host writes it before it acts in that role:
// before it buffers a guest's output for a backup host, accepts a replica, or lets a guest run.
type Note struct {
	UUID       string `json:"uuid"`
	Generation uint64 `json:"generation"`
	Primary    string `json:"primary"`
	Backup     string `json:"backup,omitempty"` // empty if no other host can take over the guest
}

// GuestReport is one host's knowledge of a guest: a copy that runs there, the host's Note, or both.
type GuestReport struct {
	Node    string `json:"node"`
	Domain  string `json:"domain"`
	Running bool   `json:"running,omitempty"`
	// Marked is true if hamgr has put filters on the copy's network interfaces, which may be blocking its traffic. An
	// unmarked copy can reach the network.
	Marked bool `json:"marked,omitempty"`
	Note   Note `json:"note"` // its UUID also identifies the running copy
}

// GenerationGap is the unit to which generations are rounded up when a state is restored. The gap puts the new
// generations above any that were assigned after the state was saved.
const GenerationGap = 1_000_000

// PlanRestore returns the command that restores the protections of a saved state into the current cluster, which must
// not have any. skipped gives the reason for each guest that cannot be restored. poweredOff lists the hosts that an
// operator has confirmed to be powered off.
//
// Guests may have been moved, protected or unprotected since the state was saved, so only the policies are taken from
// it. The hosts' reports tell where each guest runs, and prove that no other host has taken it over. Guests on a host
// that does not report are not restored.
//
// This never lets a second copy of a guest onto the network. A guest changes hosts only through a failover to the
// backup host of its latest session or, with OnLossRestart, after its host's lease has expired. Each host writes its
// Note before it acts: the primary records its session, and the backup host records first that it holds the replica,
// and later that it takes over. A copy is therefore the current one if its own note names no backup host, or if that
// backup host still has the note of the same session.
//
// A restart on another host after an expired lease is also safe. The restarted copy can send packets only while the
// managers renew its own lease, and the restored managers do that only for the copy chosen here. If the restarted
// copy's host has lost power since, no record of that copy remains, and the earlier copy is chosen.
func PlanRestore(saved, current State, reports []GuestReport, poweredOff ...string) (
	c Command, skipped map[string]string,
) {
	r := &RestorePlan{Definitions: map[string]string{}, Certificates: maps.Clone(saved.Certificates)}
	// Users are not restored, because some may have been removed since.
	maps.DeleteFunc(r.Certificates, func(name, _ string) bool { return isUser(name) })
	highest := max(saved.GenerationFloor, current.GenerationFloor)
	for _, p := range saved.Protections {
		highest = max(highest, p.Generation)
	}

	for _, x := range reports {
		highest = max(highest, x.Note.Generation)
	}
	r.Generation = (highest/GenerationGap + 1) * GenerationGap
	skipped = map[string]string{}
	for name, p := range saved.Protections {
		at, why := locateGuest(p, reports, poweredOff)
		if why != "" {
			skipped[name] = why
			continue
		}

		p.giveTo(at)                          // makes that host the primary
		p.Mode = cmp.Or(p.WantedMode, p.Mode) // A pending change of mode takes effect.
		p.Home = cmp.Or(p.KeptHome, p.Home)
		p = p.withoutProgress()
		p.DisksSince, p.Pools, p.LeftShared = 0, nil, false // The next session reports its storage.

		// The guest may have run from other disks since the state was saved, so all existing copies become outdated.
		// A cluster with older nodes does not track copies, and must not receive the fields that describe them.
		if current.KnowsDisks() {
			p.DisksSince = r.Generation
		} else {
			p.Origins = nil
		}

		r.Protections = append(r.Protections, p)
		if p.OnLoss == OnLossRestart {
			r.Definitions[name] = saved.Definitions[name]
		}
	}

	slices.SortFunc(r.Protections, func(a, b Protection) int { return cmp.Compare(a.Domain, b.Domain) })
	return Command{Kind: RestoreState, Generation: current.GenerationFloor, RestorePlan: r}, skipped
}

// locateGuest returns the host that runs the current copy of a guest, or the reason why that cannot be determined.
func locateGuest(p Protection, reports []GuestReport, poweredOff []string) (node, why string) {
	about := slices.DeleteFunc(slices.Clone(reports), func(x GuestReport) bool {
		return x.Domain != p.Domain || x.Note.UUID != p.UUID
	})
	running := slices.DeleteFunc(slices.Clone(about), func(x GuestReport) bool { return !x.Running })
	if len(running) == 0 && p.Phase == Off {
		return "", "it is not running, and was off when the state was saved; run hamgr protect to protect it again"
	}
	if len(running) == 0 {
		return "", "it is not running on any host"
	}
	byGeneration := func(a, b GuestReport) int { return cmp.Compare(a.Note.Generation, b.Note.Generation) }
	best := slices.MaxFunc(running, byGeneration)
	for _, x := range running {
		// Another running copy is harmless only if it is both older and filtered.
		if x.Node != best.Node && (!x.Marked || byGeneration(x, best) == 0) {
			return "", fmt.Sprintf("it is running on %s; stop all but one instance", nodeNames(running))
		}
	}
	if !best.Marked {
		return best.Node, ""
	}
	n, latest := best.Note, slices.MaxFunc(about, byGeneration).Note
	confirms := func(x GuestReport) bool { return x.Node == n.Backup && x.Note == n }
	switch {
	case n.Primary != best.Node:
		return "", fmt.Sprintf("the copy on %s is isolated, and may not be the current one", best.Node)
	case n.Generation < latest.Generation:
		return "", fmt.Sprintf("%s took it over from %s but is not running it, so the copy on %s is outdated",
			latest.Primary, best.Node, best.Node)
	case n.Backup != "" && !slices.Contains(poweredOff, n.Backup) && !slices.ContainsFunc(about, confirms):
		return "", fmt.Sprintf("the copy on %s is isolated, and its backup host %s cannot confirm that no failover "+
			"took place", best.Node, n.Backup)
	}
	return best.Node, ""
}

func nodeNames(list []GuestReport) string {
	var out []string
	for _, x := range list {
		out = append(out, x.Node)
	}
	slices.Sort(out)
	return strings.Join(out, " and ")
}

// RestorePlan is the part of a saved state that RestoreState puts back; see PlanRestore.
type RestorePlan struct {
	// Generation is higher than any generation that a host may have seen for these guests.
	Generation  uint64            `json:"generation"`
	Protections []Protection      `json:"protections"` // only their policies and primaries are used
	Definitions map[string]string `json:"definitions,omitempty"`
	// Certificates are added to State.Certificates for the nodes that have no entry there yet.
	Certificates map[string]string `json:"certificates,omitempty"`
}

// restoreState applies RestoreState. Each guest starts without a replica, on the host that runs it. The command is
// rejected if GenerationFloor has changed, because the hosts' reports remain valid only while no guest has been
// protected since.
func restoreState(s *State, c Command) (Event, error) {
	r := c.RestorePlan
	switch {
	case r == nil || r.Generation <= s.GenerationFloor:
		return Event{}, fmt.Errorf("%w: %s needs protections and a generation above %d",
			ErrBadCommand, c.Kind, s.GenerationFloor)
	case len(s.Protections) > 0:
		return Event{}, fmt.Errorf("%w: the cluster protects %d guests, including %q; "+
			"a saved state can only be restored into a cluster that protects none",
			ErrAlreadyProtected, len(s.Protections), slices.Sorted(maps.Keys(s.Protections))[0])
	case c.Generation != s.GenerationFloor:
		return Event{}, fmt.Errorf("%w: %s was based on generation %d, but a protection has since ended at "+
			"generation %d", ErrStaleGeneration, c.Kind, c.Generation, s.GenerationFloor)
	}
	next := *s
	next.Protections, next.Definitions = map[string]Protection{}, map[string]string{}
	for _, p := range r.Protections {
		if err := checkOrder(next, p); err != nil { // validates the protection policy
			return Event{}, err
		}
		if p.OnLoss == OnLossRestart {
			if r.Definitions[p.Domain] == "" {
				return Event{}, noDefinition(p)
			}
			next.Definitions[p.Domain] = r.Definitions[p.Domain]
		}
		p = p.withoutProgress()
		p.Backup, p.BackupRunID, p.Generation = "", "", r.Generation
		p.Phase, p.Since, p.Reason = Solo, c.Time, c.Cause
		next.Protections[p.Domain] = p
	}
	next.Certificates = maps.Clone(r.Certificates)
	for name, certificate := range s.Certificates {
		next.Certificates = with(next.Certificates, name, certificate)
	}
	next.GenerationFloor, next.RestoredIndex = r.Generation, next.Index
	*s = next
	return Event{Generation: r.Generation}, nil
}

// withoutProgress returns p with its defaults filled in and its Remarks cleared.
func (p Protection) withoutProgress() Protection {
	p.Mode, p.Epoch = cmp.Or(p.Mode, Buffer), cmp.Or(p.Epoch, DefaultEpoch)
	p.Remarks = Remarks{}
	return p
}

func noDefinition(p Protection) error {
	return fmt.Errorf("%w: %q cannot be restarted without a definition", ErrBadCommand, p.Domain)
}
