package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/netspace"
	"github.com/hamgr/hamgr/test/testbed"
)

// uploadRecovery measures how long a failover stalls an upload, whose segments are not copied to the backup host.
var uploadRecovery = section{name: "upload", limit: 20 * time.Minute, run: measureUploadRecovery}

func measureUploadRecovery(ctx context.Context, r *run) error {
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) {
		const how = "the longest time without progress around a power failure"
		stalls, err := r.uploadStalls(ctx, v, program)
		return []cost{{name: "stall", unit: "ms", how: how, value: median(stalls)}}, err
	})
}

// uploadStalls returns the stall of each power failure in one lab, in milliseconds.
func (r *run) uploadStalls(ctx context.Context, v variant, program string) (stalls []float64, err error) {
	p, err := r.lab(ctx, v.name, testbed.Options{Program: program}, smallGuest())
	if err != nil {
		return nil, err
	}
	defer p.Down()
	if _, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return nil, err
	}
	for range *powerOffs {
		stall, err := p.uploadThroughFailover(ctx)
		if err != nil {
			return stalls, err
		}
		r.say("%s: the upload stalled for %.0f ms", v.name, ms(stall))
		stalls = append(stalls, ms(stall))
	}
	return stalls, nil
}

// uploadThroughFailover cuts the power in the middle of an upload, and returns the longest write.
func (p *guestLab) uploadThroughFailover(ctx context.Context) (longest time.Duration, err error) {
	const half = 2 * time.Second
	g, err := p.protectedAgain(ctx, "h1", 0)
	if err != nil {
		return 0, err
	}
	conn, err := netspace.Dial(ctx, p.Host("client").Pid(), "tcp", testbed.LedgerHTTP)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	cut := make(chan error, 1)
	time.AfterFunc(half, func() {
		_, err := p.Host(g.Primary).LosePower()
		cut <- err
	})
	_, err = fmt.Fprintf(conn, "POST /sink HTTP/1.1\r\nHost: guest\r\nContent-Length: %d\r\n\r\n", 1<<40)
	for began, data := time.Now(), make([]byte, 64<<10); err == nil && time.Since(began) < 2*half+longest; {
		asked := time.Now()
		_, err = conn.Write(data)
		longest = max(longest, time.Since(asked))
	}
	if err := errors.Join(err, <-cut, conn.Close()); err != nil {
		return 0, err
	}
	if _, err := p.FailPrimary(ctx, g, protectLimit, driver.After(g.Generation)); err != nil {
		return 0, err
	}
	return longest, p.startAgain(ctx, g.Primary)
}
