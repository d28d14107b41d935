package main

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/commit/load"
)

type period struct{ from, until time.Time }

// silence returns the longest time within watched for which a UDP request was pending and no client got a response,
// not counting the excused periods. Pending TCP requests would measure the client's backoff instead of the guest. asks
// must be sorted by the time at which they ended.
func silence(asks []load.Exchange, watched period, excused []period) (longest time.Duration) {
	slices.SortFunc(excused, func(a, b period) int { return a.from.Compare(b.from) })
	// oldest[i] is when the first UDP request was sent that had not ended before asks[i].
	oldest := make([]time.Time, len(asks))
	pending := watched.until
	for i, x := range slices.Backward(asks) {
		if x.UDP {
			pending = earlier(pending, x.Sent)
		}
		oldest[i] = pending
	}
	answered := watched.from
	for i, x := range asks {
		gap := period{later(answered, oldest[i]), earlier(x.Got, watched.until)}
		longest = max(longest, gap.without(excused))
		if x.Err == nil {
			answered = later(answered, x.Got)
		}
	}
	return longest
}

// without returns the length of the part of p that none of the others covers. They must be sorted by their start.
func (p period) without(others []period) (length time.Duration) {
	for _, o := range others {
		length += max(0, earlier(o.from, p.until).Sub(p.from))
		p.from = later(p.from, o.until)
	}
	return length + max(0, p.until.Sub(p.from))
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
