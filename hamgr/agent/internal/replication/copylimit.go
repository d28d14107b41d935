package replication

import (
	"context"
	"errors"
	"sync"
	"time"
)

// The initial copy of the memory may take as long as the link needs, provided that it makes progress.
const (
	// stallTimeout limits the time without progress. reserveTimeout is added for each GiB, because the backup host
	// reserves all of the memory before it accepts a page.
	stallTimeout   = time.Minute
	reserveTimeout = time.Second
	// catchUpTimeout limits the time after all memory has been sent once, unless that first pass took longer.
	catchUpTimeout = 10 * time.Minute
)

var (
	errStalled = errors.New("the initial sync has stalled; " +
		"check that the backup host is reachable and that libvirt responds")
	errEndless = errors.New("the initial sync cannot catch up: " +
		"the guest writes faster than the network can carry; protect it when it is less busy")
)

// copyLimit cancels a copy that has stalled or cannot catch up.
type copyLimit struct {
	cancel  context.CancelCauseFunc
	began   time.Time
	stall   time.Duration
	stalls  *time.Timer
	catchUp *time.Timer // nil until all memory has been sent once
}

func limitCopy(ctx context.Context, memory uint64) (context.Context, *copyLimit) {
	ctx, cancel := context.WithCancelCause(ctx)
	l := &copyLimit{cancel: cancel, began: time.Now(), stall: stallTimeout + time.Duration(memory>>30)*reserveTimeout}
	l.stalls = time.AfterFunc(l.stall, func() { cancel(errStalled) })
	return ctx, l
}

func (l *copyLimit) progress(done, total uint64) {
	l.stalls.Reset(l.stall)
	if done >= total && l.catchUp == nil {
		l.catchUp = time.AfterFunc(max(catchUpTimeout, time.Since(l.began)), func() { l.cancel(errEndless) })
	}
}

func (l *copyLimit) end() {
	l.stalls.Stop()
	if l.catchUp != nil {
		l.catchUp.Stop()
	}
	l.cancel(nil)
}

// lastPass applies the delayLimit to the end of the copy, for which the guest is paused. QEMU does not announce that
// pause, and answers no queries during it. So the guest counts as delayed since it was last known to be responsive.
type lastPass struct {
	mu          sync.Mutex // guards the fields below
	limit       *delayLimit
	possible    bool      // see approaching
	seenRunning time.Time // zero until QEMU has first confirmed that the guest runs
	inputHeld   time.Time // until then, even a running guest receives nothing
}

// running records that QEMU has confirmed that the guest runs.
func (p *lastPass) running() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.seenRunning = time.Now(); p.possible && p.seenRunning.After(p.inputHeld) {
		p.limit.begin()
		p.limit.enforce()
	}
}

// approaching starts the limit, because so little is left that QEMU may pause the guest. Until then, missing
// confirmations only mean that libvirt is down.
func (p *lastPass) approaching() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.possible {
		p.possible = true
		p.limit.begin()
		p.limit.enforce()
	}
}

// holdingInput records that incoming packets will be held for some time.
func (p *lastPass) holdingInput(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inputHeld = time.Now().Add(d)
}

// end is called when the guest has been resumed, or the copy has failed. It returns the estimated pause.
func (p *lastPass) end() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit.end()
	if !p.possible || p.seenRunning.IsZero() {
		return 0
	}
	return time.Since(p.seenRunning)
}
