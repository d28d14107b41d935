package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file decides when a guest gives up its replica for a drain. It keeps the replica until another host can take the
// next one, and until that sync has both hosts to itself. A host that is shutting down or failing does not wait.

// awaitTurn returns why a protected guest on a drained host waits. It returns false if the drain may continue.
func (d *decider) awaitTurn(p Protection) (decision, bool) {
	primary, backup := d.host(p.Primary), d.host(p.Backup)
	urgent := primary.urgent() || backup.urgent() || p.soloOrdered(d.view.Now)
	exempt := p.Function || p.Destination != "" && !backup.Drained
	if urgent || exempt || !d.state.needsNextHost(p) {
		return decision{}, false
	}
	other := d.busy().other(p, p.Primary, p.Backup, p.Seed.Host) // This comes first, so that no host is asked in vain.
	if other == "" {
		next, found := d.placement.best(p, p.Backup)
		if !found {
			return decision{why: func() string {
				return "it stays protected until a host can take its next replica; " + d.placement.whyNone(d.state, p)
			}}, true
		}
		other = d.busy().other(p, next)
	}
	next := wait("it stays protected until %s is copied, so that its own copy runs at full speed", other)
	next.separating = true // It gets another replica in its turn.
	return next, other != ""
}

// needsNextHost reports whether a drain keeps the guest's replica until another host can take the next one. It does not
// if there is no third host, because the drain could never finish then.
func (s State) needsNextHost(p Protection) bool {
	primary, backup := s.Nodes[p.Primary], s.Nodes[p.Backup]
	third := p.Pinned == "" && slices.ContainsFunc(s.Hosts(), func(name string) bool {
		return name != p.Primary && name != p.Backup && (backup.Drained || s.Nodes[name].Usable())
	})
	if backup.Drained {
		return third || !primary.Usable() || backup.Reported
	}
	return third && primary.Drained && !primary.urgent() && !p.Function
}

// urgent reports whether a host is shutting down or failing.
func (n Node) urgent() bool { return n.Leaving || n.Reported }

func (s SeedState) copying() bool { return s.Host != "" && !s.Ready && s.Problem == "" }

// transfers lists the guests that are being copied to or from each host. Those under "" are about to get a backup host.
type transfers map[string][]string

func (d *decider) busy() transfers {
	if d.transfers != nil {
		return d.transfers
	}
	d.transfers = transfers{}
	for _, p := range d.state.Protections {
		switch {
		case p.Refusals > 0 || p.Function: // A guest whose syncs keep failing must not block a drain.
		case p.Moving, (p.Phase == Solo || p.Phase == Recovering) && within(refusalBackoff, p.Since, d.view.Now):
			d.transfers.add(p.Domain, "")
		case p.Phase == Syncing:
			d.transfers.add(p.Domain, p.Primary, p.Backup)
		case p.Seed.copying() && d.view.alive(p.Seed.Host):
			d.transfers.add(p.Domain, p.Backup, p.Seed.Host)
		}
	}
	return d.transfers
}

func (t transfers) add(guest string, hosts ...string) {
	for _, host := range hosts {
		t[host] = append(t[host], guest)
	}
}

// other returns the first guest but p that is being copied to or from one of the hosts, or "" if there is none.
func (t transfers) other(p Protection, hosts ...string) (first string) {
	for _, host := range append(hosts, "") {
		for _, guest := range t[host] {
			if guest != p.Domain && (first == "" || guest < first) {
				first = guest
			}
		}
	}
	return first
}

// Stays says which guests and replicas cannot leave a drained host, and why. A host that has not been asked yet counts as
// suitable.
func Stays(s State, v View, host string) (list []string) {
	pl := newPlacement(s, v, groupsOf(s, v.Now))
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		if why := pl.whyStays(s, s.Protections[name], host); why != "" {
			list = append(list, why)
		}
	}
	return list
}

func (pl *placement) whyStays(s State, p Protection, host string) string {
	var what string
	switch {
	case p.Primary != host && p.Backup != host, p.Seed.copying():
		return ""
	case p.Seed.Problem != "":
		return p.Domain + " stays protected, but " + p.Seed.Failure()
	case p.Phase == Solo:
		what = p.Domain
	case p.Backup == host && s.needsNextHost(p):
		what = "the replica of " + p.Domain
	case p.Phase == Protected && !p.Moving && s.needsNextHost(p):
		what = "the next replica of " + p.Domain
	default:
		return ""
	}
	for _, other := range pl.nodes {
		if unfit, _ := pl.view.unfit(p, other); unfit == "" && other != p.Backup && pl.whyNot(p, other) == "" {
			return ""
		}
	}
	return fmt.Sprintf("no other host can take %s: %s", what, pl.whyNone(s, p))
}

// whyNone says why each other host cannot take the next replica of a guest.
func (pl *placement) whyNone(s State, p Protection) string {
	var list []string
	for _, n := range s.Hosts() {
		if n != p.Primary && n != p.Backup {
			list = append(list, n+" "+pl.explain(p, n))
		}
	}
	return cmp.Or(strings.Join(list, "; "), "the cluster has no other host")
}
