package core

import "fmt"

// forGuest describes what the simulated failure has done to one guest.
func (f forecast) forGuest(domain string) Death {
	before, after := f.before.Protections[domain], f.after.Protections[domain]
	if before.Phase == Off {
		return f.forStoppedGuest(before)
	}
	d := Death{Node: f.node}
	if down := f.alreadyDown(before, after); down != "" {
		d.Outcome = down
		return d
	}
	if f.undecided != "" {
		d.Outcome = "no failover is possible: " + f.undecided + outcomeWithoutDecisions(before, f.node)
		d.Survives = outcomeWithoutDecisions(before, f.node) == keepsRunning
		return d
	}

	outcome, needsReplica := describeOutcome(before, after, f.node)
	if d.Outcome = outcome; needsReplica {
		d.Outcome += newReplicaClause(after)
	}
	stopped := after.Phase == Lost || after.Primary == f.node
	if other := f.groups.other(after, after.Primary, ""); other != "" && !stopped {
		d.Outcome += fmt.Sprintf("; %s of its anti-affinity group runs there too", other)
	}

	lost := before.Phase == Lost || after.Phase == Lost
	d.Survives = !lost && (f.node != before.Primary || after.Primary != before.Primary)
	if f.rebooted[domain] && before.Phase != Lost {
		d.Outcome = fmt.Sprintf("its memory is lost; restarted on %s%s", after.Primary, newReplicaClause(after))
		d.Survives = false
	}
	if fault, failed := f.before.FailedPart(before, after.Primary); failed && after.Primary != before.Primary {
		d.Outcome += "; however, " + fault.Describe(after.Primary)
		d.Survives = d.Survives && fault.harm() == endangered
	}
	d.Unaffected = d.Outcome == notAffected
	if after.Backup != before.Backup {
		d.Backup = after.Backup
	}
	if d.Survives && d.Backup != "" {
		d.brief = outcome
	}
	return d
}

// alreadyDown returns the outcome for a guest that still waits on another host than the failed one, because that host
// was dead before. It returns "" for any other guest.
func (f forecast) alreadyDown(before, after Protection) string {
	if f.node == before.Primary || after.Primary != before.Primary || after.Phase == Lost {
		return ""
	}
	switch dead, _ := f.view.Dead(before.Primary); {
	case !dead:
		return ""
	case before.Phase == Protected && !f.view.Isolated:
		return "it is already down"
	case f.view.HostSilence(before.Primary) > 0:
		return "it may already be down"
	}
	return "" // Only the daemon has stopped, and a guest without a replica does not need it.
}

// outcomeWithoutDecisions returns a clause for what happens to a guest if node fails and the cluster cannot decide.
// That depends on whether the guest's output needs commits from the backup host, a lease, or neither.
func outcomeWithoutDecisions(p Protection, node string) string {
	switch {
	case p.Phase == Lost:
		return ""
	case node == p.Primary:
		return "; the guest stays down"
	case p.Phase == Recovering:
		return "; the guest may stay down"
	case p.OutputNeedsLease() || p.OutputNeedsCommits() && node == p.Backup:
		return "; the guest keeps running, but is unreachable"
	}
	return keepsRunning
}

// OutputNeedsCommits reports whether a running guest's packets leave only after its backup host has acknowledged them.
func (p Protection) OutputNeedsCommits() bool { return p.Phase == Protected && p.modeBuffers() }

// OutputNeedsLease reports whether a running guest's packets leave only while the managers renew its host's lease.
func (p Protection) OutputNeedsLease() bool {
	gated := p.OnLoss == OnLossRestart || p.Mode == Checkpoint && p.Phase != Solo
	return gated && !p.OutputNeedsCommits() && !p.Function
}

const (
	keepsRunning = "; the guest keeps running"
	notAffected  = "not affected"
)

func newReplicaClause(after Protection) string {
	if after.Backup == "" {
		return "; no other host could take a new replica"
	}
	return fmt.Sprintf("; then protected again on %s", after.Backup)
}

// describeOutcome returns what becomes of a guest, and whether it then needs a new replica.
func describeOutcome(before, after Protection, node string) (outcome string, needsReplica bool) {
	switch {
	case before.Phase == Lost:
		return "it is already lost", false
	case after.SpareAdvice() != "":
		return fmt.Sprintf("waits for %s; hamgr start could boot it on %s from its disks as of %s",
			after.Primary, after.Spare.Node, moment(after.Spare.Of)) + but(after.Spare.Warning()), false
	case after.Phase == Lost:
		return fmt.Sprintf("lost: %s has its only copy", before.Primary), false
	case after.Primary != before.Primary && before.Mode == Checkpoint:
		return fmt.Sprintf("continues on %s from its last checkpoint; changes that clients saw after it may be "+
			"rolled back", after.Primary), true
	case after.Primary != before.Primary && before.Mode == ModeRestart:
		return fmt.Sprintf("reboots on %s from its disks, with all acknowledged writes", after.Primary), true
	case after.Primary != before.Primary && before.MayBypass():
		return fmt.Sprintf("continues on %s with no data loss, but may repeat its last unbuffered packets",
			after.Primary), true
	case after.Primary != before.Primary:
		return fmt.Sprintf("continues on %s with no data loss", after.Primary), true
	case node == before.Primary:
		return "no failover is possible: its other host is also down", false
	case node == before.Backup:
		return fmt.Sprintf("keeps running on %s without a replica", after.Primary), true
	}
	return notAffected, false
}

// forStoppedGuest is forGuest for a guest that is off. It survives if a host that is up has all of its writes, on storage
// that works.
func (f forecast) forStoppedGuest(p Protection) Death {
	hostDown, _ := f.view.Dead(p.Primary) // The view includes the simulated failure.
	replicaDown := false
	if p.Spare.Node != "" {
		replicaDown, _ = f.view.Dead(p.Spare.Node)
	}

	fault, diskFailed := f.before.FailedStorage(p, p.Primary)
	needsReplica := hostDown || diskFailed

	d := Death{Node: f.node, Outcome: "it is off", Survives: !needsReplica || f.before.SecondCopy(p) != "" && !replicaDown}
	if hostDown && f.node != p.Primary {
		d.Outcome += ", and " + p.Primary + " is already down"
	} else if diskFailed && !hostDown {
		d.Outcome += ", and " + fault.Describe(p.Primary)
	}
	switch {
	case hostDown && replicaDown:
		d.Outcome += "; no host with its disks would be up"
	case diskFailed && replicaDown:
		d.Outcome += "; no other host with its disks would be up"
	case f.undecided != "":
		d.Outcome += "; hamgr could not start it: " + f.undecided
	case needsReplica:
		d.Outcome += "; " + f.before.OffAdvice(p)
	default:
		d.Outcome += ", and can be started on " + p.Primary
	}
	return d
}
