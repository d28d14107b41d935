package alarm

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// sender tells one receiver, in order.
type sender struct {
	destination
	log   *slog.Logger
	queue *queue
	ended []Notice // the resolutions that are repeated; only run uses it

	transport func(context.Context, ...Notice) error // destination.deliver; tests replace it

	lasting   func() []Notice // the alarms that are not over
	delivered func()          // is called after each batch of notices
	outcome   func(error)     // is told of a failure that operators should see, and with nil of a success

	tryTimeout time.Duration // of one request
	firstWait  time.Duration // before the second; doubles up to maxWait
	maxWait    time.Duration
	patience   time.Duration // with an alarm at which a receiver fails that is there

	repeatEvery time.Duration
	gatherFor   time.Duration // see gather
}

func newSender(s destination, log *slog.Logger) *sender {
	return &sender{
		destination: s, log: log.With("receiver", s.label()), queue: &queue{wake: make(chan struct{}, 1), limit: queueLength},
		lasting: func() []Notice { return nil }, delivered: func() {}, outcome: func(error) {},
		tryTimeout: 10 * time.Second, firstWait: 50 * time.Millisecond, maxWait: 2 * time.Second, patience: 30 * time.Second, repeatEvery: repeatEvery,
		gatherFor: gatherFor, transport: s.deliver,
	}
}

// add never waits.
func (s *sender) add(n Notice) {
	if dropped := s.queue.add(n); dropped > 0 {
		s.log.Warn("the queue of a receiver is full; keeping only the latest update of each alarm", "dropped", dropped)
	}
}

func (s *sender) run(ctx context.Context) {
	var repeat <-chan time.Time
	if s.Type == "alertmanager" {
		repeat = time.Tick(s.repeatEvery)
	}
	for {
		again := false
		select {
		case <-ctx.Done():
			return
		case <-s.queue.wake:
		case <-repeat:
			again = true
		}
		s.gather(ctx)
		for batch := range s.batches(s.queue.waiting()) {
			wanted := slices.DeleteFunc(slices.Clone(batch), func(n Notice) bool { return !s.wants(n) || s.late(n) || s.shared(n) })
			if len(wanted) > 0 {
				s.tell(ctx, wanted...)
			}
			if ctx.Err() != nil {
				return
			}
			for _, n := range batch {
				if repeat != nil && n.Stage == Ends {
					s.ended = append(s.ended, n)
				}
				s.queue.done(n)
			}
			s.delivered()
		}
		if !again {
			continue
		}
		list := s.lasting()
		s.ended = slices.DeleteFunc(s.ended, func(n Notice) bool {
			return time.Since(n.Time) > endedFor || slices.ContainsFunc(list, n.same)
		})
		if list = append(list, s.ended...); len(list) > 0 {
			_ = s.try(ctx, list...) // what fails is said again soon
		}
	}
}

// late says that a host is back, and the receiver would take it out of service.
func (s *sender) late(n Notice) bool {
	return formats[s.Type].acts && n.Type == HostDown && n.Stage == Begins && !slices.ContainsFunc(s.lasting(), n.same)
}

// shared says that the end of a guest's alarm would clear that of another guest on the same host, too.
func (s *sender) shared(n Notice) bool {
	return formats[s.Type].perHost && n.Stage == Ends && slices.ContainsFunc(s.lasting(), func(l Notice) bool { return l.Type == n.Type && l.Host == n.Host })
}

// tell tries until the receiver takes the notices, or surely never will. One that is away is waited for.
func (s *sender) tell(ctx context.Context, list ...Notice) { s.tellSince(ctx, time.Now(), list) }

// tellSince splits notices that the receiver does not take together, so that one failure cannot lose them all. Only a
// single notice gets a new retry period, because later alarms wait meanwhile.
func (s *sender) tellSince(ctx context.Context, began time.Time, list []Notice) {
	if len(list) == 1 {
		began = time.Now()
	}
	said := false
	defer func() {
		if said && ctx.Err() != nil { // the next leader retries, and reports its own failures
			s.outcome(nil)
		}
	}()
	backoff := wait.Backoff{Min: s.firstWait, Max: s.maxWait}
	for {
		err := s.try(ctx, list...)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			s.outcome(nil)
			if said {
				s.log.Info("the receiver accepts alarms again")
			}
			return
		case errors.Is(err, errRefused), errors.Is(err, errFailed) && time.Since(began) > s.patience:
			if half := len(list) / 2; half > 0 {
				s.tellSince(ctx, began, list[:half])
				s.tellSince(ctx, began, list[half:])
				return
			}
			s.log.Warn("alarm not delivered", "alarm", list[0].ID, "err", err)
			s.outcome(err)
			return
		}
		pause := backoff.Next()
		if busy, ok := errors.AsType[retryAfterError](err); ok {
			pause = max(pause, busy.wait)
		}
		if !said && pause >= s.maxWait {
			s.log.Warn("a receiver is unavailable; its alarms are queued", "err", err)
			s.outcome(err)
			said = true
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
	}
}

func (s *sender) try(ctx context.Context, list ...Notice) error {
	ctx, cancel := context.WithTimeout(ctx, s.tryTimeout)
	defer cancel()
	return s.transport(ctx, list...)
}

// queueLength is how many alarms may wait for a receiver that is away. It suffices for four about each of 4,000 guests.
const queueLength = 16384

// queue is what waits for one receiver, in order.
type queue struct {
	wake chan struct{} // capacity 1: something was added

	mu    sync.Mutex // guards what follows
	list  []Notice
	limit int
}

// add returns how many others had to go. What is left says all that lasts, and what is over.
func (q *queue) add(n Notice) (dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.list = append(q.list, n); len(q.list) > q.limit {
		before := len(q.list)
		q.list = newest(q.list)
		dropped, q.limit = before-len(q.list), max(queueLength, 2*len(q.list))
	}
	wait.Notify(q.wake)
	return dropped
}

// newest leaves out messages, and of each alarm all but the last word.
func newest(list []Notice) (out []Notice) {
	said := map[string]bool{}
	for _, n := range slices.Backward(list) {
		if n.Stage != Message && !said[n.ID] {
			said[n.ID] = true
			out = append(out, n)
		}
	}
	slices.Reverse(out)
	return out
}

// done removes the notice that was the first, unless it was dropped meanwhile.
func (q *queue) done(n Notice) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.list) > 0 && q.list[0] == n {
		q.list = q.list[1:]
	}
}

func (q *queue) waiting() []Notice {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.list)
}
