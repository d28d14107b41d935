package vnf

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// lead carries out an order to be the master, until ctx ends. It first waits for the previous master's lease.
func (f *Function) lead(ctx context.Context, o Order, wait time.Duration) {
	if wait > 0 {
		sleep(ctx, wait)
		if ctx.Err() != nil {
			return
		}
		f.mu.Lock()
		if ctx.Err() == nil {
			f.serve()
		}
		f.mu.Unlock()
	}
	f.pump()
	f.report(Report{Generation: o.Generation, Event: Serving})
	if o.Backup == "" {
		return
	}

	err := f.replicate(ctx, o)
	deadline := time.Now().Add(stallTimeout)
	for isEarly(err) && ctx.Err() == nil && time.Now().Before(deadline) {
		sleep(ctx, stallTimeout/100)
		err = f.replicate(ctx, o)
	}
	f.report(f.lossReport(ctx, o, err))
}

// isEarly reports whether err may only mean that the backup has not started, or has not received its order yet.
func isEarly(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.Early
}

// lossReport returns the report for replication that has ended with err, and fences this instance if the backup has a
// newer generation. The report is empty if a new order ended the replication.
func (f *Function) lossReport(ctx context.Context, o Order, err error) Report {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil {
		return Report{}
	}
	report := Report{o.Generation, Lost, fmt.Errorf("the backup at %s: %w", o.Backup, err)}
	if r, ok := errors.AsType[*refusal](err); ok && !r.Early {
		report.Event = Refused
		if r.Generation > o.Generation {
			report.Event = Fenced
			f.fence(r)
		}
	}
	return report
}

// replicate connects to the backup, and keeps its copy current until the connection ends. It returns the cause.
func (f *Function) replicate(ctx context.Context, o Order) error {
	reach, cancel := context.WithTimeout(ctx, stallTimeout)
	c, err := f.config.Dial(reach, "tcp", o.Backup)
	cancel()
	if err != nil {
		return &refusal{Reason: err.Error(), Early: true}
	}

	l := &link{conn: c, lease: o.Lease, acks: make(chan struct{}, 1)}
	l.Context, l.end = context.WithCancelCause(ctx)
	defer l.end(nil)
	context.AfterFunc(l, func() { closeNow(c) })
	go func() { l.end(f.readReplies(l)) }()
	if err := f.attach(l, o); err != nil {
		f.mu.Lock()
		if f.link == l && f.syncedAt == 0 { // the copy was never complete, so the backup cannot take over
			f.goSolo()
		}
		f.mu.Unlock()
		f.pump()
		return err
	}

	f.report(Report{Generation: o.Generation, Event: Copied})
	<-l.Done()
	return context.Cause(l)
}

// fence stops a master that has learned of a newer one. The caller holds mu.
func (f *Function) fence(why error) {
	f.cancel()
	f.stop(fmt.Errorf("%w: %w", ErrNotServing, why))
	f.master = master{}
}

// closeNow closes a connection without sending the TLS close alert, which could block.
func closeNow(c net.Conn) {
	if over, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = over.NetConn()
	}
	c.Close()
}
