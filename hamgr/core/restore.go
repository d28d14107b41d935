package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Note is what a host remembers by itself of its part in a protection, the newest only. It
// is written before that part is played: before a guest's output is held for a backup,
// before a replica is taken in, before a guest is let run.
type Note struct {
	UUID       string `json:"uuid"`
	Generation uint64 `json:"generation"`
	Primary    string `json:"primary"`
	Backup     string `json:"backup,omitempty"` // empty: nobody but the primary can have the guest
}

// GuestReport is what one host knows of one guest: of a copy that runs there, of its own part, or both.
type GuestReport struct {
	Node    string `json:"node"`
	Domain  string `json:"domain"`
	Running bool   `json:"running,omitempty"`
	Marked  bool   `json:"marked,omitempty"` // hamgr stands before its network, so it may be unable to speak; else it does speak
	Note    Note   `json:"note"`             // its UUID is that of the copy, too
}

// GenerationGap is the least distance between the generations before and after a loss of the state. All
// generations that were given after the state was saved are below the new ones.
const GenerationGap = 1_000_000

// PlanRestore decides which protections of a saved state can be restored. The saved state may be old:
// guests may have been moved, protected and unprotected since. So it says only what was ordered.
// Where a guest is now, and that no other host can have it, the hosts have to say (seen). A host
// that says nothing gets nothing back. now is the state of a cluster without protections. left has
// a reason for each guest that is not restored.
//
// Why no second copy of a guest begins to speak: a guest changes its host only by a failover to the
// backup of its newest session or, with OnLossRestart, when the lease of its host is over. Each
// host notes its part before it plays it: the primary its session, the backup that it is the
// backup, and then that it takes over. So a copy is the guest if its own note has no backup, or
// if its backup still has the note of that very session.
//
// A copy that was restarted elsewhere after a lease speaks only with a lease of its own, which needs
// managers that know it. If its host has lost power since, nobody remembers it, and the copy from
// before the loss is restored.
func PlanRestore(saved, now State, seen []GuestReport, off ...string) (c Command, left map[string]string) {
	r := &RestorePlan{Definitions: map[string]string{}, Certificates: maps.Clone(saved.Certificates)}
	maps.DeleteFunc(r.Certificates, func(name, _ string) bool { return isUser(name) }) // some may have been removed since
	highest := max(saved.GenerationFloor, now.GenerationFloor)
	for _, p := range saved.Protections {
		highest = max(highest, p.Generation)
	}
	for _, x := range seen {
		highest = max(highest, x.Note.Generation)
	}
	r.Generation = (highest/GenerationGap + 1) * GenerationGap
	left = map[string]string{}
	for name, p := range saved.Protections {
		at, why := whereabouts(p, seen, off)
		if why != "" {
			left[name] = why
			continue
		}
		p.giveTo(at)
		p.Mode = cmp.Or(p.WantedMode, p.Mode)
		p = p.withoutProgress()
		p.DisksSince = 0
		if now.KnowsDisks() { // nobody knows which disks the guest has had since the state was saved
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
	return Command{Kind: RestoreState, Generation: now.GenerationFloor, RestorePlan: r}, left
}

// whereabouts is the host whose copy is the guest, or why none is known to be.
func whereabouts(p Protection, seen []GuestReport, off []string) (node, why string) {
	about := slices.DeleteFunc(slices.Clone(seen), func(x GuestReport) bool { return x.Domain != p.Domain || x.Note.UUID != p.UUID })
	running := slices.DeleteFunc(slices.Clone(about), func(x GuestReport) bool { return !x.Running })
	if len(running) == 0 && p.Phase == Off {
		return "", "it is not running, and was off when the state was saved; run hamgr protect to protect it again"
	}
	if len(running) == 0 {
		return "", "it is not running on any host"
	}
	newest := func(a, b GuestReport) int { return cmp.Compare(a.Note.Generation, b.Note.Generation) }
	best := slices.MaxFunc(running, newest)
	for _, x := range running {
		if x.Node != best.Node && (!x.Marked || newest(x, best) == 0) {
			return "", fmt.Sprintf("it is running on %s; stop all but one instance", names(running))
		}
	}
	if !best.Marked {
		return best.Node, ""
	}
	later := slices.MaxFunc(about, newest)
	switch n := best.Note; {
	case n.Primary != best.Node:
		return "", fmt.Sprintf("the copy on %s is isolated, and may not be the current one", best.Node)
	case n.Generation < later.Note.Generation:
		return "", fmt.Sprintf("%s took it over from %s but is not running it, so the copy on %s is outdated", later.Note.Primary, best.Node, best.Node)
	case n.Backup != "" && !slices.Contains(off, n.Backup) && !slices.ContainsFunc(about, func(x GuestReport) bool { return x.Node == n.Backup && x.Note == n }):
		return "", fmt.Sprintf("the copy on %s is isolated, and its backup host %s cannot confirm that no failover took place", best.Node, n.Backup)
	}
	return best.Node, ""
}

func names(list []GuestReport) string {
	var out []string
	for _, x := range list {
		out = append(out, x.Node)
	}
	slices.Sort(out)
	return strings.Join(out, " and ")
}

// RestorePlan is what a cluster that has lost its state gets back of a saved one, see PlanRestore.
type RestorePlan struct {
	// Generation is above all that any host has seen of these guests, or may have.
	Generation  uint64            `json:"generation"`
	Protections []Protection      `json:"protections"` // the orders; what had come of them does not count
	Definitions map[string]string `json:"definitions,omitempty"`
	// Certificates are State's, for nodes of which nothing has been noted since.
	Certificates map[string]string `json:"certificates,omitempty"`
}

// reinstate puts saved orders in force again, each guest alone on the host that has it. Its
// compare-and-set is on GenerationFloor: what was seen on the hosts holds for as long as nobody
// was protected meanwhile.
func reinstate(s *State, c Command) (Event, error) {
	r := c.RestorePlan
	switch {
	case r == nil || r.Generation <= s.GenerationFloor:
		return Event{}, fmt.Errorf("%w: %s needs protections and a generation above %d", ErrBadCommand, c.Kind, s.GenerationFloor)
	case len(s.Protections) > 0:
		return Event{}, fmt.Errorf("%w: the cluster protects %d guests, including %q; a saved state can only be restored into a cluster that protects none",
			ErrAlreadyProtected, len(s.Protections), slices.Sorted(maps.Keys(s.Protections))[0])
	case c.Generation != s.GenerationFloor:
		return Event{}, fmt.Errorf("%w: %s was based on generation %d, but a protection has since ended at generation %d", ErrStaleGeneration, c.Kind, c.Generation, s.GenerationFloor)
	}
	next := *s
	next.Protections, next.Definitions = map[string]Protection{}, map[string]string{}
	for _, p := range r.Protections {
		if err := checkOrder(next, p); err != nil {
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

// withoutProgress is what was ordered with p, with the defaults, and without its history.
func (p Protection) withoutProgress() Protection {
	p.Mode, p.Epoch = cmp.Or(p.Mode, Buffer), cmp.Or(p.Epoch, DefaultEpoch)
	p.Remarks = Remarks{}
	return p
}

func noDefinition(p Protection) error {
	return fmt.Errorf("%w: %q cannot be restarted without a definition", ErrBadCommand, p.Domain)
}
