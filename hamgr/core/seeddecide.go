package core

import "time"

// hurries reports whether a host's guests must not wait for a seed.
func (n Node) hurries() bool { return n.urgent() || n.NoSeed }

// seedFirst starts, replaces and cancels the seed of a protected guest. If it returns false, the guest has no seed to
// wait for, and a drain continues.
func (d *decider) seedFirst(p Protection) (next decision, decided bool) {
	primary, backup := d.host(p.Primary), d.host(p.Backup)
	drained := primary.Drained || backup.Drained
	if !drained && p.Seed.Host == "" {
		return decision{}, false
	}
	urgent := !d.state.CanSeed(p) || p.soloOrdered(d.view.Now)
	if p.Seed.Host != "" {
		if cause := d.seedMustGo(p, drained, urgent); cause != "" {
			return propose(p, Command{Kind: SeedCancelled, Backup: p.Seed.Host, Cause: cause}), true
		}
	}
	switch {
	case urgent:
		return decision{}, false
	case p.Seed.Host == "":
		return d.chooseSeedHost(p)
	case p.Seed.Ready && p.movesToSeed() && p.Suspended: // QEMU copies only a guest that runs.
		return wait("it stays protected, and moves to %s when it resumes", p.Seed.Host), true
	case p.Seed.Ready && p.movesToSeed():
		return d.moveToSeed(p), true
	case p.Seed.Ready && d.view.alive(p.Seed.Host):
		return decision{}, false
	case p.Seed.failsTooLong(d.view.Now):
		if next, _ := d.chooseSeedHost(p); next.Kind != "" {
			return next, true
		}
	}
	if p.Seed.Problem != "" {
		return wait("it stays protected, but %s; hamgr keeps trying", p.Seed.Failure()).naming(SeedFailed), true
	}
	return wait("%s is seeding its disks on %s; it stays protected meanwhile", p.Backup, p.Seed.Host), true
}

func (s SeedState) failsTooLong(now time.Time) bool {
	return s.Problem != "" && !within(seedPatience, s.FailingSince, now)
}

// seedMustGo returns why a guest's seed is cancelled, or "". A host that is only down keeps its seed, to resume it.
func (d *decider) seedMustGo(p Protection, drained, urgent bool) (cause string) {
	host, moves := d.host(p.Seed.Host), p.movesToSeed()
	switch {
	case host.Name == "" || host.Drained:
		return p.Seed.Host + " is drained or was removed"
	case !drained && !moves:
		return "it is no longer needed"
	case !moves:
	case urgent:
		return "the guest cannot wait for it"
	case p.Seed.failsTooLong(d.view.Now):
		return p.Seed.Problem
	case p.Seed.Ready && d.placement.whyNot(p, p.Seed.Host) != "":
		return p.Seed.Host + " " + d.placement.whyNot(p, p.Seed.Host)
	}
	return ""
}

// chooseSeedHost is seedFirst for a drain that needs a host for its seed. Without one, the drain does not wait.
func (d *decider) chooseSeedHost(p Protection) (next decision, decided bool) {
	asked := len(d.placement.questions)
	tried := []string{p.Backup, p.Seed.Host}
	for _, e := range d.state.Events { // A seed that fails everywhere must not go from host to host for ever.
		if p.Seed.Host != "" && e.Kind == SeedFailed && e.Domain == p.Domain && e.Generation == p.Generation {
			tried = append(tried, e.Target)
		}
	}
	host, found := d.placement.search(p, tried, true)
	if !found {
		return wait("looking for a host for its next replica"), len(d.placement.questions) > asked
	}
	d.placement.reserve(p, host)
	drained := p.Primary
	if d.host(p.Backup).Drained {
		drained = p.Backup
	}
	return propose(p, Command{Kind: Seed, Backup: host, Cause: drained + " is drained"}), true
}
