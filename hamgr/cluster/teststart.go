package cluster

import (
	"context"
	"maps"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file runs and remembers the test starts of the leader, its plans and its checks. Each host runs one at a time.
// They share no limit with the other questions, for which a guest without a replica may be waiting.

const (
	// testTimeout limits one test start, which continues if its caller stops waiting.
	testTimeout = time.Minute
	// provenFor is how long planned work relies on a successful test start.
	provenFor = 30 * time.Second
	// slowTest is the duration from which a request may have to stop waiting for a test start.
	slowTest = 4 * time.Second
	// The leader repeats an unsuccessful one after retestAfter, and then after twice as long, up to maxRetestAfter.
	retestAfter    = 5 * time.Second
	maxRetestAfter = time.Minute
)

// test is the latest test start of a guest on a host. Its answer has no reason, only the times.
type test struct {
	answer
	result core.TestResult
	of     subject
	ended  time.Time
	slow   bool // it has taken at least slowTest
}

// subject is what a test start was made for. It proves nothing about another mode, or a later replica.
type subject struct {
	uuid       string
	generation uint64
	mode       core.Mode
}

func subjectOf(p core.Protection) subject { return subject{p.UUID, p.Generation, p.Mode} }

// current reports whether the leader may still act on the result.
func (t test) current(p core.Protection, now time.Time) bool {
	return t.of == subjectOf(p) && now.Before(t.until)
}

// Test returns the result of a test start that ends after this call has begun. If ctx ends first, the host has neither
// refused nor proved anything. A slow success is not repeated while it is current, so that the caller can try again.
func (c *Candidates) Test(ctx context.Context, s core.State, p core.Protection, host string) core.TestResult {
	began, key := time.Now(), candidateOf(p, s.Nodes[host])
	for ctx.Err() == nil {
		c.mu.Lock()
		last := c.tests[key]
		proven := last.slow && last.result.Why == "" && last.current(p, began)
		if proven || last.of == subjectOf(p) && !last.ended.Before(began) {
			c.mu.Unlock()
			return last.result
		}
		ended := c.beginTestLocked(context.WithoutCancel(ctx), s, p, host)
		c.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	return c.unfinished(key, p)
}

// unfinished returns the result for a caller that has stopped waiting. The repetition of a failed test start is not
// pending, because each attempt of a request would begin another, and the request might never get its answer.
func (c *Candidates) unfinished(key candidate, p core.Protection) core.TestResult {
	const why = "its test start has not finished yet"
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.tests[key]; last.result.Why != "" && last.of == subjectOf(p) && !last.forgotten(time.Now()) {
		return core.TestResult{Why: why + ", and the previous one failed: " + last.result.Why}
	}
	return core.TestResult{Why: why, Pending: true}
}

// beginTest starts a test start in the background, unless the host is running one.
func (c *Candidates) beginTest(ctx context.Context, s core.State, p core.Protection, host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.tests[candidateOf(p, s.Nodes[host])].current(p, time.Now()) { // It may have ended since the decision.
		c.beginTestLocked(ctx, s, p, host)
	}
}

// beginTestLocked returns a channel that is closed when the host is free again. If it was busy, nothing is started.
func (c *Candidates) beginTestLocked(ctx context.Context, s core.State, p core.Protection, host string) <-chan struct{} {
	if ended, busy := c.testing[host]; busy {
		return ended
	}
	key, ended := candidateOf(p, s.Nodes[host]), make(chan struct{})
	c.testing[host] = ended
	if c.tests[key].result.Why == "" { // An earlier success must not overtake this result.
		c.tests = maps.Clone(c.tests)
		delete(c.tests, key)
	}

	go func() {
		ctx, cancel := context.WithTimeout(ctx, testTimeout)
		defer cancel()
		began, result := time.Now(), core.TestResult{}
		if err := c.hosts.TestStart(ctx, s, p, host); err != nil {
			refused := apiv1.AsError(err).Code == apiv1.CodeRefused && ctx.Err() == nil
			result = core.TestResult{Why: err.Error(), Refused: refused}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.noteTestLocked(key, test{result: result, of: subjectOf(p), ended: time.Now(), slow: time.Since(began) >= slowTest})
		delete(c.testing, host)
		close(ended)
	}()
	return ended
}

func (c *Candidates) noteTestLocked(key candidate, t test) {
	c.tests = maps.Clone(c.tests)
	maps.DeleteFunc(c.tests, func(_ candidate, old test) bool { return old.forgotten(t.ended) })
	switch before := c.tests[key]; {
	case t.result.Why == "":
		t.lasted = provenFor
	case before.result.Why == "":
		t.lasted, t.result.FailingSince = retestAfter, t.ended
	default:
		t.lasted, t.result.FailingSince = min(2*before.lasted, maxRetestAfter), before.result.FailingSince
	}
	t.until = t.ended.Add(t.lasted)
	c.tests[key] = t
}

// WithTests returns v with the results of the test starts on these nodes.
func (c *Candidates) WithTests(v core.View, nodes map[string]core.Node) core.View {
	now := v.Now
	// Both functions read one copy, so that a result cannot change between a call of Tested and one of LastTest.
	c.mu.Lock()
	tests := c.tests
	c.mu.Unlock()
	v.Tested = func(p core.Protection, node string) bool { return tests[candidateOf(p, nodes[node])].current(p, now) }
	v.LastTest = func(p core.Protection, node string) core.TestResult {
		if t := tests[candidateOf(p, nodes[node])]; !t.forgotten(now) {
			return t.result
		}
		return core.TestResult{}
	}
	return v
}
