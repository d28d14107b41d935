package core

import "time"

// A host that refused a guest, or failed with it, is not chosen again for backoff. That time doubles after each round in which
// all hosts have refused, refusalRounds times at most.
const (
	backoff       = 5 * time.Second
	refusalRounds = 4
)

// refuse records that a node could not take or start the guest. Refusals of the same period stay, so that the operator sees all causes.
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

func (p Protection) refusalsCount(now time.Time) bool {
	rounds := max(0, p.Refusals-1) / max(1, len(p.Refused))
	return within(backoff<<min(rounds, refusalRounds), p.RefusedAt, now)
}

// within compares the times of two clocks. A time far in the future does not count, or a clock that was set back would bar a host for as long.
func within(d time.Duration, at, now time.Time) bool {
	return !at.IsZero() && now.Sub(at).Abs() < d
}
