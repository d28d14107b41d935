package core

import "time"

// A host that has refused a guest, or has failed with it, is not chosen again for refusalBackoff. That time doubles
// after each round in which all hosts have refused, up to maxBackoffDoublings times.
const (
	refusalBackoff      = 5 * time.Second
	maxBackoffDoublings = 4
)

// refuse records that a node could not take or start the guest. Other refusals from the same backoff period are kept,
// so that the operator sees all causes.
func (p *Protection) refuse(node string, c Command) {
	if !p.refusalsCount(c.Time) {
		p.Refused = nil
	}
	p.Refused, p.RefusedAt = with(p.Refused, node, c.Cause), c.Time
	p.Refusals++
}

func (p *Protection) forgetRefusals() { p.Refused, p.RefusedAt, p.Refusals = nil, time.Time{}, 0 }

// refusedBy reports whether the node must not be chosen for the guest yet.
func (p Protection) refusedBy(node string, now time.Time) bool {
	_, refused := p.Refused[node]
	return refused && p.refusalsCount(now)
}

// refusalsCount reports whether the backoff after the latest refusal is still running.
func (p Protection) refusalsCount(now time.Time) bool {
	return within(p.RefusalBackoff(), p.RefusedAt, now)
}

// RefusalBackoff returns how long after RefusedAt the hosts in Refused are not chosen for the guest.
func (p Protection) RefusalBackoff() time.Duration {
	rounds := max(0, p.Refusals-1) / max(1, len(p.Refused))
	return refusalBackoff << min(rounds, maxBackoffDoublings)
}
