package core

import (
	"maps"
	"slices"
)

// WithoutRemovedHosts returns the state as users should see it, in which no guest prefers a host that has been removed,
// or has an image, a stale replica, a duplicate or a refusal there. The stored state keeps all that, because a host
// that is reinstalled joins again under its name.
func (s State) WithoutRemovedHosts() State {
	removed := func(host string) bool { return host != "" && s.Nodes[host].Name == "" }
	s = s.WithoutRemovedReplicas()
	cloned := false
	for name, p := range s.Protections {
		changed := false
		for _, host := range []*string{&p.Prefer, &p.KeptHome, &p.Home} {
			if removed(*host) {
				*host, changed = "", true
			}
		}
		if removed(p.Failback.Host) {
			p.Failback, changed = Failback{}, true
		}
		if slices.ContainsFunc(p.Copies, removed) {
			p.Copies, changed = slices.DeleteFunc(slices.Clone(p.Copies), removed), true
		}
		if slices.ContainsFunc(p.Diverged, removed) {
			changed = true
			if left := slices.DeleteFunc(slices.Clone(p.Diverged), removed); len(left) > 0 {
				p.Diverged = left
			} else {
				p.divergedRemoved = true // The divergence stays visible, because only an operator can end it.
			}
		}
		for host := range p.Refused {
			if removed(host) && host != p.Primary { // The primary's refusal says why the guest is off.
				p.Refused, changed = withoutKey(p.Refused, host), true
			}
		}
		if origins, retired := retireOrigins(p.Origins, func(o Origin) bool { return removed(o.Host) }); retired {
			p.Origins, changed = origins, true
		}
		if !changed {
			continue
		}
		if !cloned {
			s.Protections, cloned = maps.Clone(s.Protections), true
		}
		s.Protections[name] = p
	}
	return s
}
