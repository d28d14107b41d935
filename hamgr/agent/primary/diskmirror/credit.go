package diskmirror

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

const (
	maxCreditWait = 500 * time.Millisecond

	// While QEMU may be waiting for the writes in flight, a disk can overdraw its grant, and further writes wait for
	// widenedCreditWait. There is a limit, because the guest may also be running. It is one virtio queue of requests, or
	// several if the guest is about to be paused.
	oneQueue, severalQueues, requestBytes = 256, 1024, 256 << 10
	widenedCreditWait                     = 20 * time.Millisecond

	// A guest that never stops writing must still get its replica. So a copy that has waited for copyPatience may use
	// the guest's grant for copyTurn, which is a quarter of the time at most.
	copyPatience, copyTurn = 300 * time.Millisecond, 100 * time.Millisecond

	// Only a commit returns credit. A write without credit therefore ends an epoch of this age, or with this many writes.
	creditEpoch, creditWrites = 100 * time.Millisecond, 128

	// These limit the wait in Mirror.AwaitCredit for each write and in total, because the guest's output waits too.
	repaymentPerWrite, maxRepayment = 200 * time.Millisecond, 2500 * time.Millisecond
)

// account compares the writes to one disk with its grant, which the backup host derives from the flushes of its device
// (see backlog.Device in package storage). There is no limit before the first grant.
//
// A write waits until it has credit, but a guest's write never waits for longer than maxCreditWait. The invariant is
// that a lack of credit only slows a guest down, and never ends the session of a backup host that responds.
type account struct {
	grant    *wire.Grant
	admitted wire.Quota    // all writes of the session
	owed     int           // the writes that checkpoints have let pass since the disk last had credit
	unheard  time.Duration // how long its writes have waited for credit since the last grant
}

// account returns the account of a disk. The caller holds mu.
func (q *queue) account(disk int) *account {
	for len(q.credit) <= disk {
		q.credit = append(q.credit, &account{})
	}
	return q.credit[disk]
}

// allows reports whether the guest has credit for a write, given an overdraft of so many requests.
func (a *account) allows(overdraft uint64) bool {
	return a.grant == nil ||
		a.admitted.Below(wire.Quota{Writes: a.grant.Guest.Writes + overdraft, Bytes: a.grant.Guest.Bytes + overdraft*requestBytes})
}

// copyHasCredit reports whether a copy may write that has waited for some time. The caller holds mu.
func (q *queue) copyHasCredit(a *account, waited time.Duration) bool {
	if waited >= copyPatience {
		q.copyUntil = time.Now().Add(copyTurn)
	}
	return a.allows(0) && (a.grant == nil || a.admitted.Below(a.grant.Bulk) || time.Now().Before(q.copyUntil))
}

// grant replaces the grants of all disks.
func (q *queue) grant(grants []wire.Grant) {
	q.update(func() {
		for i := range grants {
			a := q.account(i)
			if a.grant, a.unheard = &grants[i], 0; a.allows(0) {
				a.owed = 0
			}
		}
	})
}

// awaitBulkCredit waits until a copy may cause further writes to a disk, without sending them.
func (q *queue) awaitBulkCredit(disk int) error {
	began := time.Now()
	defer time.AfterFunc(copyPatience, q.wake).Stop()
	return q.await(func() bool { return q.copyHasCredit(q.account(disk), time.Since(began)) })
}

// AwaitCredit precedes a checkpoint. Each checkpoint lets the writes in flight pass without credit, so a guest could
// outrun any device by causing checkpoints often enough. If it is still writing, the next one therefore waits until
// those writes are paid for. The guest runs meanwhile, so the caller limits the wait.
func (m *Mirror) AwaitCredit(limit time.Duration) {
	q, longest := m.queue, time.Duration(0)
	q.mu.Lock()
	for _, a := range q.credit {
		longest = max(longest, time.Duration(a.owed)*repaymentPerWrite)
	}
	until, writing := q.tail.closed.Add(min(longest, maxRepayment)), q.waiting > 0 || q.overdrew
	q.overdrew = false
	q.mu.Unlock()
	if !writing {
		return
	}

	ctx, cancel := context.WithTimeout(q.ctx, min(time.Until(until), limit))
	defer cancel()
	defer context.AfterFunc(ctx, q.wake)()
	owes := func(a *account) bool { return a.owed > 0 }
	_ = q.await(func() bool { return ctx.Err() != nil || !slices.ContainsFunc(q.credit, owes) }) // The checkpoint reports an error.
}
