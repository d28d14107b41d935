package api

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// inquiry asks hosts whether they can take guests, for one request. Asking every host about every guest would take
// minutes in a large cluster. So the request's calculation first assumes that all hosts can, and only the hosts that it
// has relied on are asked. It is then repeated with their answers. These end with the request, because they may concern a
// policy that is only proposed, and the leader must not act on them.
type inquiry struct {
	*Server
	st    core.State
	guest func(name string) (p core.Protection, concerned bool)
	// avoidSilent keeps the calculation from choosing a host that has not responded. Otherwise such a host is assumed to
	// be suitable.
	avoidSilent bool
	testStarts

	mu       sync.Mutex // guards the maps while hosts are asked
	verdicts map[question]verdict
	pools    map[string][]core.Pool // of the hosts that were asked for them
}

// question is whether a host can take a guest.
type question struct{ guest, host string }

// verdict is the result of a question.
type verdict struct {
	kind     verdictKind
	why      string
	warnings finding.List // of a suitable host
}

type verdictKind int

const (
	suitable verdictKind = iota
	refused
	unanswered // The host, or that of the guest, has not responded. That is not a refusal.
)

// slowAnswer is how long the chosen hosts may take, before the others are asked too. Tests replace it.
var slowAnswer = 2 * time.Second

func (s *Server) newInquiry(st core.State, guest func(string) (core.Protection, bool)) *inquiry {
	q := &inquiry{Server: s, st: st, guest: guest, verdicts: map[question]verdict{}, pools: map[string][]core.Pool{}}
	q.tests, q.skipped = map[question]core.TestResult{}, map[question]bool{}
	return q
}

// settle runs calculate until it relies on no host that has not been asked and tested, or candidatesTimeout has passed.
func (q *inquiry) settle(ctx context.Context, v core.View, calculate func(core.View)) {
	ctx, cancel := context.WithTimeout(ctx, candidatesTimeout)
	defer cancel()
	for {
		open := map[string][]string{}
		if ctx.Err() != nil {
			open = nil
		}
		calculate(q.withTests(q.view(v, open)))
		if len(open) > 0 {
			if q.ask(ctx, open); q.has(refused) || q.has(unanswered) || len(q.pools) > 0 {
				continue
			}
		}
		// The assumptions were right, so no host is tested in vain.
		if len(q.wanted) == 0 {
			return
		}
		q.runTests(ctx)
	}
}

// view returns v with the verdicts. It adds the questions that a calculation raises to open, by guest. If open is nil,
// no further host can be asked, so those count as unanswered.
func (q *inquiry) view(v core.View, open map[string][]string) core.View {
	if reported := v.Pools; reported != nil {
		v.Pools = func(host string) []core.Pool {
			if fresh := q.pools[host]; fresh != nil {
				return fresh
			}
			return reported(host)
		}
	}
	v.Unfit = func(moved core.Protection, host string) (why string, known bool) {
		answer, asked := q.verdicts[question{moved.Domain, host}]
		if !asked {
			if p, concerned := q.guest(moved.Domain); !concerned || !isCandidate(p, host) {
				return "", true
			}
			if open == nil {
				answer = verdict{kind: unanswered, why: "there was no time to check it"}
				q.verdicts[question{moved.Domain, host}] = answer
			} else if !slices.Contains(open[moved.Domain], host) {
				open[moved.Domain] = append(open[moved.Domain], host)
			}
		}
		if answer.kind == unanswered && !q.avoidSilent {
			return "", true
		}
		return answer.why, true
	}
	return v
}

func isCandidate(p core.Protection, host string) bool {
	return host != p.Primary && (p.Pinned == "" || host == p.Pinned)
}

// has reports whether any verdict is of this kind.
func (q *inquiry) has(kind verdictKind) bool {
	for _, v := range q.verdicts {
		if v.kind == kind {
			return true
		}
	}
	return false
}

// ask asks the given hosts about each guest.
func (q *inquiry) ask(ctx context.Context, chosen map[string][]string) {
	reachable, _ := q.reachableNodes(q.st)
	var all errgroup.Group
	all.SetLimit(guestsAtOnce)
	for name, first := range chosen {
		all.Go(func() error {
			p, _ := q.guest(name)
			q.askAbout(ctx, p, first, reachable)
			return nil
		})
	}
	_ = all.Wait() // No function returns an error.
}

// askAbout asks the first hosts about a guest. If one of them is unsuitable or slow, it also asks all the others, so that
// the next calculation is the last one for this guest.
func (q *inquiry) askAbout(ctx context.Context, p core.Protection, first, reachable []string) {
	ask := q.Candidates.Question(ctx, q.st, p)
	q.refreshPools(p, p.Primary) // After a move, the guest's present host is a candidate too.

	askAll := func(names []string) (allSuitable bool) {
		answers := hosts.Ask(names, func(host string) (verdict, error) {
			warnings, err := ask(host)
			if err != nil {
				return verdictOn(ctx, err), nil
			}
			q.refreshPools(p, host)
			return verdict{warnings: warnings}, nil
		})
		q.mu.Lock()
		defer q.mu.Unlock()
		allSuitable = true
		for host, answer := range answers {
			q.verdicts[question{p.Domain, host}] = answer
			allSuitable = allSuitable && answer.kind == suitable
		}
		return allSuitable
	}

	done := make(chan bool, 1)
	go func() { done <- askAll(first) }()
	select {
	case allSuitable := <-done:
		if allSuitable {
			return
		}
	case <-time.After(slowAnswer):
		defer func() { <-done }()
	}
	q.mu.Lock()
	others := slices.DeleteFunc(slices.Clone(reachable), func(host string) bool {
		_, asked := q.verdicts[question{p.Domain, host}]
		return asked || !isCandidate(p, host) || slices.Contains(first, host)
	})
	q.mu.Unlock()
	askAll(others)
}

// verdictOn classifies the error of a question.
func verdictOn(ctx context.Context, err error) verdict {
	if isCode(err, apiv1.CodeUnreachable) || isCode(err, apiv1.CodeUnknown) || errors.Is(err, context.DeadlineExceeded) ||
		ctx.Err() != nil {
		return verdict{kind: unanswered, why: "it could not be checked: " + err.Error()}
	}
	return verdict{kind: refused, why: err.Error()}
}

// refreshPools asks a host for its free space once, if the guest has disks in pools.
func (q *inquiry) refreshPools(p core.Protection, host string) {
	if len(p.Pools) == 0 || q.Candidates.AskPools == nil {
		return
	}
	q.mu.Lock()
	_, asked := q.pools[host]
	if !asked {
		q.pools[host] = nil
	}
	q.mu.Unlock()
	if asked {
		return
	}
	pools := q.Candidates.AskPools(q.st.Nodes[host])
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pools[host] = pools
}
