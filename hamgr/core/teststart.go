package core

import "time"

// Some faults, such as an expired certificate or a hook that rejects the guest, only show when QEMU starts. Planned work
// therefore gives up a replica only for a host on which the guest has passed a test start. A guest without a replica, or
// with a host that is failing or shutting down, never waits for one.

// TestResult is the outcome of a test start. The zero value is a success.
type TestResult struct {
	Why     string // why the host has not proved that it can start the guest
	Refused bool   // the start has failed; otherwise the host was unreachable or slow
	Pending bool   // the caller has stopped waiting, and the test start may still succeed

	FailingSince time.Time // when the first of the current series of unsuccessful test starts ended; zero if unknown
}

// Describe returns a clause about the host of a test start that has not succeeded.
func (r TestResult) Describe() string {
	if r.Refused {
		return "is unsuitable: " + r.Why
	}
	return "could not be checked: " + r.Why
}

// needsTestStart reports whether the guest keeps its replica until its next backup host has passed a test start.
func (s State) needsTestStart(p Protection) bool {
	return p.Phase == Protected && !p.Function && !s.pressing(p)
}

func (v View) lastTest(p Protection, host string) TestResult {
	if v.LastTest == nil {
		return TestResult{}
	}
	return v.LastTest(p, host)
}

// testStart returns the result of the test start that planned work needs on a host. If there is no current one, it asks
// for it and returns false.
func (pl *placement) testStart(p Protection, host string) (result TestResult, known bool) {
	if pl.view.Tested == nil || host == p.Backup || !pl.state.needsTestStart(p) {
		return TestResult{}, true
	}
	if !pl.view.Tested(p, host) {
		pl.questions = append(pl.questions, propose(p, Command{Kind: Ask, Backup: host, Planned: true}).Command)
		return TestResult{}, false
	}
	return pl.view.lastTest(p, host), true
}

// comesLast reports whether a guest that cannot wait for a test start prefers all other hosts to this one. A host that
// has its disks is tried anyway, because a refused session costs less than a needless full copy.
func (pl *placement) comesLast(p Protection, host string) bool {
	return host != p.Backup && host != p.Keeper && host != p.Destination && pl.view.lastTest(p, host).Why != ""
}

// testAhead has the next guest of a drain test-started while it waits for its turn, so that the test starts do not
// lengthen the drain. The results of later guests would expire unused.
func (d *decider) testAhead(p Protection) {
	if d.testedAhead || d.view.Tested == nil || d.placement.inspects || !d.state.needsTestStart(p) {
		return
	}
	next, known := d.nextHost(p)
	d.testedAhead = next != "" || !known
}

// moveToSeed continues a move whose seed is ready. The test start of the request may be hours old by now. A refusal
// can pass, as during a restart of libvirt, so it cancels the move only as late as any other problem of a seed.
func (d *decider) moveToSeed(p Protection) decision {
	host := p.Seed.Host
	switch result, known := d.placement.testStart(p, host); {
	case !known:
		return wait("it stays protected until it has passed a test start on %s", host)
	case result.Refused && !within(seedPatience, result.FailingSince, d.view.Now):
		return propose(p, Command{Kind: SeedCancelled, Backup: host, Cause: host + " " + result.Describe()})
	case result.Why != "":
		return wait("it stays protected, because %s %s; hamgr keeps trying", host, result.Describe())
	}
	cause := "its disks are seeded on " + host
	return propose(p, Command{
		Kind: MoveTo, Backup: host, Cause: cause, Consent: p.Move.consent(), Failback: p.Failback.Started,
	})
}
