package core

import "slices"

// DrainIsStuck reports whether a drain would leave all guests and their replicas on a host, because the hosts
// for their next replicas are not available. guests are those that use the host. Unlike a plan, it ignores capacity.
func (s State) DrainIsStuck(host string, guests []Protection, available []string) (stuck bool) {
	n := s.Nodes[host]
	n.Drained = true
	s.Nodes = with(s.Nodes, host, n)

	for _, p := range guests {
		if s.OffLeaves(p, host) {
			if slices.ContainsFunc(available, func(other string) bool { return other != p.Primary && other != host }) {
				return false
			}
			stuck = true
		}
		if !p.runs() {
			continue
		}
		isThird := func(other string) bool { return other != p.Primary && other != p.Backup }
		if slices.ContainsFunc(available, isThird) || p.Phase != Solo && !s.needsNextHost(p) {
			return false
		}
		stuck = true
	}
	return stuck
}
