package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file adds test starts to an inquiry. They run through cluster.Candidates, so the leader acts on the same results.

// planTestTime is how long a plan begins further test starts, unless one has failed. A host runs them one by one, so a
// drain of many guests would otherwise wait for all of them. The leader tests each remaining guest before its turn.
const planTestTime = 2 * time.Second

// handoverTestTime limits how long hosts that take no part in a move may delay its plan.
const handoverTestTime = 4 * time.Second

// testStarts is the part of an inquiry that concerns test starts.
type testStarts struct {
	// testAll tests every chosen host. Otherwise, only those are tested for which the leader would give up a replica.
	testAll bool
	// reuseProofs accepts the recent successes that the leader would act on. Otherwise they are repeated, because the
	// operator may just have changed something.
	reuseProofs bool

	tests     map[question]core.TestResult // guarded by inquiry.mu while tests run
	wanted    map[question]bool            // by the latest calculation
	skipped   map[question]bool            // for lack of time
	firstTest time.Time
}

// withTests returns v with the inquiry's test starts, and records in q.wanted which others a calculation relies on.
func (q *inquiry) withTests(v core.View) core.View {
	leader := q.Candidates.WithTests(v, q.st.Nodes)
	q.wanted = map[question]bool{}
	v.Tested = func(moved core.Protection, host string) bool {
		key := question{moved.Domain, host}
		p, concerned := q.guest(moved.Domain)
		_, done := q.tests[key]
		proven := q.reuseProofs && leader.Tested(p, host) && leader.LastTest(p, host).Why == ""
		if concerned && isCandidate(p, host) && !done && !proven && !q.skipped[key] && q.verdicts[key].kind == suitable {
			q.wanted[key] = true
		}
		return true
	}
	v.LastTest = func(p core.Protection, host string) core.TestResult {
		result, done := q.tests[question{p.Domain, host}]
		switch {
		case !done:
			return leader.LastTest(p, host)
		case result.Refused || q.avoidSilent:
			return result
		}
		return core.TestResult{}
	}
	if unfit := v.Unfit; q.testAll {
		v.Unfit = func(p core.Protection, host string) (string, bool) {
			if why, _ := unfit(p, host); why != "" {
				return why, true
			}
			if v.Tested(p, host); q.tests[question{p.Domain, host}].Why == "" {
				return "", true
			}
			return v.LastTest(p, host).Why, true
		}
	}
	return v
}

// runTests makes the wanted test starts: on all hosts at once, and on each host in the order of the guests' names.
func (q *inquiry) runTests(ctx context.Context) {
	if q.firstTest.IsZero() {
		q.firstTest = time.Now()
	}
	guests := map[string][]string{}
	for key := range q.wanted {
		guests[key.host] = append(guests[key.host], key.guest)
	}
	var wg sync.WaitGroup
	for host, names := range guests {
		wg.Go(func() {
			for _, name := range slices.Sorted(slices.Values(names)) {
				q.runTest(ctx, question{name, host})
			}
		})
	}
	wg.Wait()
}

func (q *inquiry) runTest(ctx context.Context, key question) {
	q.mu.Lock()
	_, failed := q.failedTest()
	skip := !q.avoidSilent && (ctx.Err() != nil || !failed && time.Since(q.firstTest) >= planTestTime)
	q.skipped[key] = skip
	q.mu.Unlock()
	if skip {
		return
	}
	p, _ := q.guest(key.guest)
	result := q.Candidates.Test(ctx, q.st, p, key.host)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tests[key] = result
}

// failedTest reports whether any test start has remained without an answer, and whether any has not succeeded.
func (q *inquiry) failedTest() (unfinished, failed bool) {
	for _, result := range q.tests {
		failed = failed || result.Why != ""
		unfinished = unfinished || result.Why != "" && !result.Refused
	}
	return unfinished, failed
}

// busyTesting returns an error with which hamgr's client repeats the request, if a test start is still running. A busy
// host then delays a command, instead of failing it.
func (q *inquiry) busyTesting() error {
	for _, key := range slices.SortedFunc(maps.Keys(q.tests), func(a, b question) int { return cmp.Compare(a.host, b.host) }) {
		if q.tests[key].Pending {
			return apiv1.Failure(apiv1.CodeUnreachable, "nothing was changed; try again later",
				"the test start of %s on %s has not finished yet", key.guest, key.host).WithDetail(apiv1.DetailBusy)
		}
	}
	return nil
}

// onlyBusy returns err if the request should be repeated, and nil otherwise.
func onlyBusy(err error) error {
	if apiv1.DetailOf(err) == apiv1.DetailBusy {
		return err
	}
	return nil
}

// hasReplica excludes a guest's backup host from an inquiry.
var hasReplica = verdict{kind: refused, why: "it cannot test-start the guest beside its replica"}

// whyNoOtherHost says why the guest passes its test start on no host besides its backup host. It returns "" if it does,
// or if no host is suitable enough to be tested. The error is that of busyTesting.
func (s *Server) whyNoOtherHost(ctx context.Context, st core.State, p core.Protection, backup string) (string, error) {
	q := s.inquiryAbout(st, p)
	q.testAll = true
	q.verdicts[question{p.Domain, backup}] = hasReplica
	_, why, err := q.chooseBackup(ctx, p, nil)
	if _, failed := q.failedTest(); !failed {
		return "", nil
	}
	return why, onlyBusy(err)
}

// whyNoNextReplica says why a protected guest would get no replica in a mode after giving up its present one, or
// returns "". The error is that of busyTesting.
//
// A host with a standby cannot test-start the guest, because libvirt allows one domain of each name. The other hosts are
// tested instead: if the guest starts on none of those that would otherwise take it, its backup host is not trusted
// either. If there is no such host, nothing can be proved, and the replica is given up.
func (s *Server) whyNoNextReplica(ctx context.Context, p core.Protection, mode core.Mode) (string, error) {
	st, next := s.withoutReplica(p, mode)
	if p.Mode != core.ModeRestart {
		return s.whyNoOtherHost(ctx, st, next, p.Backup)
	}
	q := s.inquiryAbout(st, next)
	q.testAll = true
	_, why, err := q.chooseBackup(ctx, next, nil) // The replica also stays if that is unknown, and why says so.
	return why, onlyBusy(err)
}

// proveAfterHandovers corrects the plans of moves to backup hosts, if the guest would get no new replica afterwards. Neither
// of its hosts can test-start it, so the others are tested, as in whyNoNextReplica. Only their refusals count, because the
// move does not need them. In restart mode, the move itself begins by starting a QEMU. The error is that of
// busyTesting, and means that the plans may lack a correction.
func (s *Server) proveAfterHandovers(ctx context.Context, st core.State, plans []core.GuestPlan, reuseProofs bool) (busy error) {
	ctx, cancel := context.WithTimeout(ctx, handoverTestTime)
	defer cancel()
	for i := range plans {
		plan, p := &plans[i], st.Protections[plans[i].Domain]
		if ctx.Err() != nil || plan.To != p.Backup || plan.Stays != "" || plan.Backup == "" || p.Mode == core.ModeRestart {
			continue
		}
		q := s.inquiryAbout(st, p)
		q.reuseProofs, q.verdicts[question{p.Domain, p.Backup}] = reuseProofs, hasReplica
		backup, why, _ := q.chooseBackup(ctx, p, nil)
		if backup != "" {
			continue
		}
		busy = cmp.Or(busy, q.busyTesting())
		leader := s.Candidates.WithTests(core.View{Now: time.Now()}, st.Nodes)
		for key, result := range q.tests {
			if result.Refused || leader.LastTest(p, key.host).Refused { // The repetition of a slow refusal never ends in time.
				plan.Backup, plan.Copies, plan.NoReplica = "", nil, "it passes a test start on no other host: "+why
			}
		}
	}
	return busy
}

// withoutReplica returns the state and the guest as they would be after it has given up its replica for one in a mode.
func (s *Server) withoutReplica(p core.Protection, mode core.Mode) (core.State, core.Protection) {
	st := s.Cluster.State()
	if p.Disks {
		p.Keeper = p.Backup
	}
	p.Phase, p.Backup, p.Mode = core.Solo, "", mode
	st.Protections = maps.Clone(st.Protections)
	st.Protections[p.Domain] = p
	return st, p
}

// nextReplicaRows warns if a protected guest fails its test start on all hosts that could take its next replica.
func (s *Server) nextReplicaRows(ctx context.Context, st core.State, p core.Protection) []apiv1.CheckResult {
	if p.Phase != core.Protected || p.Function {
		return nil
	}
	why, _ := s.whyNoOtherHost(ctx, st, p, p.Backup) // A warning is not worth waiting for.
	if why == "" {
		return nil
	}
	return []apiv1.CheckResult{{
		Name: "next replica", OK: true, Detail: "no other host could take its next replica: " + why,
		Advice: "fix that before a drain or a failure; hamgr keeps the present replica meanwhile",
	}}
}
