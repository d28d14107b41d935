package core

import (
	"cmp"
	"slices"
	"time"
)

// Guests take turns to give up their replicas for planned work, so that each sync has its two hosts to itself. Only a
// copy that can make progress holds a turn.

// failedMoveCounts is how long a guest whose move has failed lets the others go first.
const failedMoveCounts = 24 * time.Hour

// retriesMove reports whether the last attempt to move the guest has failed.
func (p Protection) retriesMove(now time.Time) bool {
	return within(failedMoveCounts, p.MoveFailedAt, now)
}

// inTurn sorts guests into the order in which they get memory, disk space and turns. Guests without a replica come
// first, then those on failing hosts. Guests whose moves have failed come last, in the order of their failures.
func (d *decider) inTurn(guests []string) {
	type place struct {
		rank   int
		failed time.Time
	}
	places := make(map[string]place, len(guests))
	for _, name := range guests {
		p, at := d.state.Protections[name], place{}
		switch {
		case p.Phase == Solo || p.Phase == Lost:
		case d.state.pressing(p):
			at.rank = 1
		case p.retriesMove(d.view.Now):
			at = place{rank: 3, failed: p.MoveFailedAt}
		default:
			at.rank = 2
		}
		places[name] = at
	}

	slices.SortFunc(guests, func(a, b string) int {
		x, y := places[a], places[b]
		return cmp.Or(cmp.Compare(x.rank, y.rank), x.failed.Compare(y.failed), cmp.Compare(a, b))
	})
}

// transfers lists the guests that are being copied to or from each host, and under the two keys below.
type transfers map[string][]string

const (
	anyHost  = ""  // these guests are about to get a backup host
	retrying = "/" // their moves have failed before, and hold up only each other; no host has this name
)

// busy returns the copies that hold a turn. It computes them once for each decider.
func (d *decider) busy() transfers {
	if d.transfers != nil {
		return d.transfers
	}
	d.transfers = transfers{}
	for _, p := range d.state.Protections {
		switch {
		case p.Refusals > 0 || p.Function: // A guest whose syncs keep failing must not block a drain.
		case p.Moving:
			d.addTransfer(p, d.turnOf(p))
		case (p.Phase == Solo || p.Phase == Recovering) && within(refusalBackoff, p.Since, d.view.Now):
			d.transfers.add(p.Domain, anyHost)
		case p.Phase == Syncing:
			d.addTransfer(p, p.Primary, p.Backup)
		case p.Seed.copying() && d.view.alive(p.Seed.Host):
			d.addTransfer(p, p.Backup, p.Seed.Host)
		}
	}
	return d.transfers
}

// addTransfer records a copy of the guest, unless one of its hosts is down or its disks do not respond.
func (d *decider) addTransfer(p Protection, hosts ...string) {
	if !d.host(p.Primary).dead && !d.host(p.Backup).dead && !d.state.storageStalls(p) {
		d.transfers.add(p.Domain, hosts...)
	}
}

// turnOf returns the key in transfers for a guest that is being moved.
func (d *decider) turnOf(p Protection) string {
	if p.retriesMove(d.view.Now) && !d.state.pressing(p) {
		return retrying
	}
	return anyHost
}

// takeTurn records that the leader has decided something for a guest that the others have to wait for.
func (d *decider) takeTurn(p Protection, kind Kind) {
	switch kind {
	case Move:
		d.busy().add(p.Domain, d.turnOf(p))
	case MoveTo, GoSolo, Assign, Seed:
		d.busy().add(p.Domain, anyHost)
	}
}

// add keeps only the first two guests by name, which is all that other needs.
func (t transfers) add(guest string, hosts ...string) {
	for _, host := range hosts {
		list := slices.Compact(slices.Sorted(slices.Values(append(t[host], guest))))
		t[host] = list[:min(len(list), 2)]
	}
}

// other returns the first guest but p that is being copied to or from one of the hosts, or "" if there is none.
func (t transfers) other(p Protection, hosts ...string) (first string) {
	for _, host := range append(hosts, anyHost) {
		for _, guest := range t[host] {
			if guest != p.Domain && (first == "" || guest < first) {
				first = guest
			}
		}
	}
	return first
}

// pressing reports whether a guest needs a host because something has failed or is about to stop. Neither an estimate
// nor the reservations of planned work keep such a guest from a host.
func (s State) pressing(p Protection) bool {
	if p.Phase == Solo || p.Phase == Lost {
		return true
	}
	for _, host := range [...]string{p.Primary, p.Backup} {
		if _, failed := s.FailedPart(p, host); failed || s.Nodes[host].urgent() {
			return true
		}
	}
	return false
}
