package core

import (
	"maps"
	"slices"
)

// WhyNotDrained names a guest that would have no replica if host were drained, with the reasons. It returns "" if all
// guests would have one. A host for which v.Unfit has no answer counts as unfit.
func WhyNotDrained(s State, v View, host string) string {
	n := s.Nodes[host]
	n.Drained = true
	s.Nodes = with(s.Nodes, host, n)

	pl := newPlacement(s, v, groupsOf(s, v.Now))
	pl.view.Unfit = func(p Protection, node string) (string, bool) {
		if len(pl.space[node]) > 0 && pl.fitDisks(p, node).short { // The node cannot know what is promised to others.
			return "it lacks the disk space", true
		}
		return v.unfit(p, node)
	}

	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		if p.Phase != Protected || p.Primary != host && p.Backup != host {
			continue
		}
		if p.Primary == host {
			p.giveTo(p.Backup)
		}

		p.Phase, p.Backup = Solo, ""
		if _, ok := pl.choose(p); ok {
			continue
		}
		why := name + " would have no replica"
		for _, other := range s.Hosts() {
			if other != host && other != p.Primary {
				why += ", because " + other + " " + pl.explain(p, other)
			}
		}
		return why
	}

	return ""
}
