package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Stays says which guests and replicas cannot leave a drained host, and why. A host that has not been asked yet counts
// as suitable.
func Stays(s State, v View, host string) (list []string) {
	d := newInspector(s, v)
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		if why := d.whyStays(s.Protections[name], host); why != "" {
			list = append(list, why)
		}
	}
	return list
}

// whyStays says why a guest or its replica cannot leave a drained host, or returns "".
func (d *decider) whyStays(p Protection, host string) string {
	switch {
	case p.Primary != host && p.Backup != host:
		return ""
	case p.Seed.copying(), p.Moving && p.Primary == host:
		return ""
	case p.Seed.Problem != "":
		return p.Domain + " stays protected, but " + p.Seed.Failure()
	}

	why := cmp.Or(d.whyNoHost(p, host), d.whyNoHandover(p, host))
	if h, held := d.hold(p); held {
		return cmp.Or(why, p.Domain+" stays, because "+h.Why) + "; to continue anyway, run " + h.Command()
	}
	return why
}

// whyNoHandover says why a guest on a drained host is not handed over to its backup host now, or returns "".
func (d *decider) whyNoHandover(p Protection, host string) string {
	if p.Phase != Protected || p.Primary != host {
		return ""
	}
	if why := cmp.Or(d.state.WhyNotMoveTo(p, p.Backup), d.restsAfterReturn(p)); why != "" {
		return p.Domain + " stays for now, because " + why
	}
	return ""
}

// whyNoHost says why no other host can take what a drained host has of a guest, or returns "".
func (d *decider) whyNoHost(p Protection, host string) string {
	if lack := d.backupCannotRun(p); lack != "" && p.Phase == Protected {
		if _, found := d.otherDestination(p); !found {
			return fmt.Sprintf("no other host can run %s: %s %s", p.Domain, p.Backup, lack)
		}
	}

	var what string
	switch {
	case p.Phase == Solo:
		what = p.Domain
	case !d.state.needsNextHost(p) || d.mayGoWithout(p):
		return ""
	case p.Backup == host:
		what = "the replica of " + p.Domain
	case p.Phase == Protected:
		what = "the next replica of " + p.Domain
	default:
		return ""
	}
	if next, _ := d.nextHost(p); next != "" {
		return ""
	}
	return fmt.Sprintf("no other host can take %s: %s", what, d.whyNoNextHost(p))
}

// whyNone says why each other host cannot take the next replica of a guest.
func (pl *placement) whyNone(s State, p Protection) string {
	if _, known := s.Nodes[p.Pinned]; p.Pinned != "" && !known {
		return fmt.Sprintf("its pinned backup host %s was removed; add it again, or %s", p.Pinned,
			unpinAdvice(p.Domain))
	}
	var list []string
	for _, n := range s.Hosts() {
		if n != p.Primary && n != p.Backup {
			list = append(list, n+" "+pl.explain(p, n))
		}
	}
	return cmp.Or(strings.Join(list, "; "), "the cluster has no other host")
}
