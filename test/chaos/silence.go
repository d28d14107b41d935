package main

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/commit/load"
)

// silence returns the longest time within watched for which a UDP request was pending and no client got a response,
// not counting the excused periods. Pending TCP requests would measure the client's backoff instead of the guest. asks
// must be sorted by the time at which they ended. when includes the excused part of that silence.
func silence(asks []load.Exchange, watched period, excused []period) (longest time.Duration, when period) {
	slices.SortFunc(excused, func(a, b period) int { return a.from.Compare(b.from) })
	for _, gap := range gaps(asks, watched) {
		if length := gap.without(excused); length > longest {
			longest, when = length, gap
		}
	}
	return longest, when
}

// gaps returns the periods that silence chooses from. Those that end with a failed request overlap the next one.
func gaps(asks []load.Exchange, watched period) (list []period) {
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
		list = append(list, period{later(answered, oldest[i]), earlier(x.Got, watched.until)})
		if x.Err == nil {
			answered = later(answered, x.Got)
		}
	}
	return list
}
