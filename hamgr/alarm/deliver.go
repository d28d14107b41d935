package alarm

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
)

// destination is a receiver, with the names that identify the sender to it.
type destination struct {
	config.Receiver
	Cluster, Node string
	allRecipients string // the configured recipients of a mail receiver; To is one of them
}

// Delivery errors that retrying may never resolve. Any other error means that the receiver is down or not set up yet,
// and is retried indefinitely.
var (
	// errRefused is permanent for this alarm.
	errRefused = errors.New("the receiver rejected the alarm")
	// errFailed may be permanent for this alarm, while the receiver still accepts others.
	errFailed = errors.New("the receiver failed to process the alarm")
)

// retryAfterError is the error of a receiver that limits its rate, as chat services do.
type retryAfterError struct {
	error
	wait time.Duration
}

// wants reports whether the receiver's format has a message for a notice.
func (s destination) wants(n Notice) bool {
	f, listed := formats[s.Type]
	return !listed || f.body(n, s) != nil
}

// deliver sends one of the batches of notices to the receiver.
func (s destination) deliver(ctx context.Context, list ...Notice) error {
	if s.forPeople() && len(list) > 1 {
		list = []Notice{summarize(list)}
	}
	switch s.Type {
	case "syslog":
		return s.syslog(ctx, list)
	case "mail":
		return s.mail(ctx, list[0])
	}
	f := formats[s.Type]
	var bodies []any
	for _, n := range list {
		if body := f.body(n, s); body != nil {
			bodies = append(bodies, body)
		}
	}
	if len(bodies) == 0 {
		return nil
	}
	if f.list {
		return s.send(ctx, f, bodies)
	}
	return s.send(ctx, f, bodies[0])
}
