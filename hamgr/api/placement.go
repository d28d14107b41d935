package api

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
)

// candidatesTimeout limits the wait for hosts to say whether they can take a guest. A libvirt daemon that has just
// started may need a few seconds.
const candidatesTimeout = 8 * time.Second

// bestBackup applies the leader's placement rules, and asks the hosts that they choose. It ignores heartbeats, because a
// host that responds is alive. If memoryFree is nil, each host only checks its own free memory. If no host can take the
// replica, backup is empty. If that is unknown because hosts have not responded, the result is an error.
func (s *Server) bestBackup(
	ctx context.Context, st core.State, p core.Protection, memoryFree map[string]uint64,
) (backup, why string, err error) {
	q := s.inquiryAbout(st, p)
	q.reuseProofs = true // The plan of a move has just made its test start.
	return q.chooseBackup(ctx, p, memoryFree)
}

// inquiryAbout returns an inquiry for chooseBackup.
func (s *Server) inquiryAbout(st core.State, p core.Protection) *inquiry {
	q := s.newInquiry(st, func(string) (core.Protection, bool) { return p, true })
	q.avoidSilent = true
	return q
}

// chooseBackup implements bestBackup.
func (q *inquiry) chooseBackup(
	ctx context.Context, p core.Protection, memoryFree map[string]uint64,
) (backup, why string, err error) {
	v := q.View()
	v.Alive, _ = q.reachableNodes(q.st)
	v.MemoryFree, v.Dead = memoryFree, func(string) (bool, string) { return false, "" }
	q.settle(ctx, v, func(v core.View) { backup, why = core.ChooseBackup(q.st, v, p) })
	if busy := q.busyTesting(); backup == "" && busy != nil {
		return "", why, busy
	}
	if unfinished, _ := q.failedTest(); backup == "" && (unfinished || q.has(unanswered)) {
		err = apiv1.Failure(apiv1.CodeFailed, "try again, or run hamgr check on these hosts",
			"cannot tell whether a host can take %s: %s", p.Domain, why)
	}
	return backup, why, err
}

// askCandidates asks all possible backup hosts whether they can take the guest, as in Candidates.Ask. It is for
// explanations, which list every host; decisions use an inquiry.
func (s *Server) askCandidates(ctx context.Context, st core.State, p core.Protection) map[string]finding.List {
	ctx, cancel := context.WithTimeout(ctx, candidatesTimeout)
	defer cancel()
	nodes, _ := s.reachableNodes(st)
	return s.Candidates.Ask(ctx, st, p, slices.DeleteFunc(nodes, func(host string) bool { return !isCandidate(p, host) }))
}
