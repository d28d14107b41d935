package sim

import "github.com/hamgr/hamgr/hamgr/core"

// ask makes a single attempt to have the managers decide on a command, at the leader if one is known (api forward.go).
// It calls done once with the outcome.
func (p *process) ask(c core.Command, done func(outcome)) {
	p.checkProposal(c)
	over := false
	conclude := func(o outcome) {
		if !over {
			over = true
			done(o)
		}
	}
	p.timer(tryTimeout, func() { conclude(unknown) })
	to := p.raft.leader
	if to == p.id && p.raft.role == leading {
		p.manager.propose(c, conclude)
		return
	}
	if to < 0 || to == p.id {
		to = p.w.rng.IntN(p.w.schedule.Hosts)
	}
	if to == p.id {
		return
	}
	p.w.send(p.id, to, call, func(there *process) {
		answer := func(o outcome) {
			p.w.send(there.id, p.id, call, func(here *process) {
				if here == p {
					conclude(o)
				}
			})
		}
		if there.raft.role != leading {
			answer(notLeader)
			return
		}
		there.manager.propose(c, answer)
	})
}

// propose retries until the command is accepted or finally refused (node.Tell, cluster Register), or the caller gives
// up. An attempt that is still in flight may take effect later.
func (p *process) propose(c core.Command, done func(outcome)) (giveUp func()) {
	over := false
	var try func()
	try = func() {
		if over {
			return
		}
		p.ask(c, func(o outcome) {
			switch {
			case over:
			case o == taken || o == refused:
				done(o)
			default:
				p.timer(tryAgain, try)
			}
		})
	}
	try()
	return func() { over = true }
}
