package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file implements long polling. With the parameter wait, a request is held until its result is final. With since
// as well, it also returns when the result differs from the one that the client already has.

const (
	// waitLimit is the longest time that a request is held. A client that wants to wait longer repeats the request.
	waitLimit = 30 * time.Second
	// maxWaiting is the number of requests that a node holds at the same time.
	maxWaiting = 256
	// pollInterval is for changes that do not go through Raft, such as heartbeats and the progress of a sync. It is
	// slightly longer than the status is cached.
	pollInterval = cacheTime + cacheTime/4
)

// waitQuery returns the duration in the parameter wait, up to waitLimit. It returns waitLimit if the parameter has no
// value, and 0 if it is absent.
func waitQuery(r *http.Request) (wait time.Duration, err error) {
	q := r.URL.Query()
	if text := q.Get("wait"); text != "" {
		if wait, err = time.ParseDuration(text); err != nil {
			return 0, apiv1.Failure(apiv1.CodeBadRequest, "", "wait=%.80s is not a duration such as 10s", text)
		}
	} else if q.Has("wait") {
		wait = waitLimit
	}
	return min(wait, waitLimit), nil
}

// acquireWaitSlot reserves one of the maxWaiting slots, or fails immediately if none is free.
func (s *Server) acquireWaitSlot() (release func(), err error) {
	if s.waiting.Add(1) > maxWaiting {
		s.waiting.Add(-1)
		return nil, apiv1.Failure(apiv1.CodeUnreachable, "try again later, or without wait",
			"%d requests are already waiting on %s", maxWaiting, s.Node)
	}
	return func() { s.waiting.Add(-1) }, nil
}

// pollUntil calls check until it reports done, fails, or the request's wait has expired. Without the parameter wait, it
// calls check once. An expired wait is not an error.
func (s *Server) pollUntil(r *http.Request, check func() (done bool, err error)) error {
	limit, err := waitQuery(r)
	if err != nil {
		return err
	}
	if limit > 0 {
		release, err := s.acquireWaitSlot()
		if err != nil {
			return err
		}
		defer release()
	}
	ctx, cancel := context.WithTimeout(r.Context(), limit)
	defer cancel()
	for range wait.Changes(ctx, s.Cluster.Watch, pollInterval) {
		if done, err := check(); done || err != nil || ctx.Err() != nil {
			return err
		}
	}
	_, err = check() // The response describes the end of the wait.
	return err
}

// evaluator derives a response from the current status, and reports whether that response is final. Each request has
// its own evaluator, because the response can depend on earlier statuses.
type evaluator func() (answer apiv1.Stamped, final bool, err error)

// longPoll returns a handler that evaluates the status until the response is final, or differs from the one that the
// parameter since identifies.
func (s *Server) longPoll(newEvaluator func(*http.Request) (evaluator, error)) handler {
	return func(r *http.Request, _ json.RawMessage) (any, error) {
		evaluate, err := newEvaluator(r)
		if err != nil {
			return nil, err
		}
		since := r.URL.Query().Get("since")
		var answer apiv1.Stamped
		err = s.pollUntil(r, func() (final bool, err error) {
			answer, final, err = evaluate()
			if err != nil {
				return false, err
			}
			return final || since != "" && answer.Stamp() != since, nil
		})
		return answer, err
	}
}
