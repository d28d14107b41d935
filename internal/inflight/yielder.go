package inflight

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// One request in flight can already halve the speed of a guest on a hard disk, whereas fifteen go unnoticed on a disk
// array. So a job works in turns, and compares how many requests the guests complete during its turns and its rests.

const (
	// maxHarm is the share of their requests that a job may cost the guests. It works for minShare of the time even if
	// that costs more, because a guest may be waiting for its replica.
	maxHarm, minShare = 0.25, 0.3

	firstTurn, maxTurn = 250 * time.Millisecond, 2 * time.Second

	// A rest takes at least minRest, which is enough to measure. If the guests seem idle, a glance shows whether the job
	// has only kept them from the device.
	minRest, maxRest, glance = 100 * time.Millisecond, time.Second, 10 * time.Millisecond

	// noise is the number of requests by which two periods may differ by chance.
	noise = 4
)

// Counter returns a number that grows with each disk request that some guests complete.
type Counter func() uint64

// Yielder decides when a job rests. A nil Yielder never does.
type Yielder struct {
	guests []*victim
	began  time.Time // of the present turn
	turn   time.Duration
}

// victim holds the recent requests of a Counter, and the seconds in which they were counted.
type victim struct {
	count            Counter
	last             uint64
	working, resting period
}

type period struct{ requests, seconds float64 }

// NewYielder returns a Yielder whose first turn begins now. It protects the guests of each counter separately.
func NewYielder(counters ...Counter) *Yielder {
	y := &Yielder{began: time.Now(), turn: firstTurn}
	for _, c := range counters {
		y.guests = append(y.guests, &victim{count: c, last: c()})
	}
	return y
}

// Yield returns immediately unless the job's turn is over. It then calls drain, which must complete the job's requests,
// and rests. drain may be nil.
func (y *Yielder) Yield(ctx context.Context, drain func() error) error {
	if y == nil || time.Since(y.began) < y.turn {
		return nil
	}
	if drain != nil {
		if err := drain(); err != nil {
			return err
		}
	}

	worked, active := time.Since(y.began), false
	for _, v := range y.guests {
		v.record(&v.working, worked)
		active = active || v.working.requests+v.resting.requests >= noise
	}
	rest := glance
	if share := y.share(); active {
		rest = min(max(scale(worked, (1-share)/share), minRest), maxRest)
	}

	rested := time.Now()
	if err := wait.Sleep(ctx, rest); err != nil {
		return err
	}
	for _, v := range y.guests {
		v.record(&v.resting, time.Since(rested))
	}
	y.began, y.turn = time.Now(), min(2*y.turn, maxTurn)
	if share := y.share(); share < 1 {
		y.turn = min(y.turn, scale(minRest, share/(1-share)))
	}
	return nil
}

// record adds the requests since the last call to a period, in which older ones count less and less.
func (v *victim) record(p *period, took time.Duration) {
	const kept = 0.7
	now := max(v.count(), v.last) // A counter that has failed shows no requests.
	*p = period{kept*p.requests + float64(now-v.last), kept*p.seconds + took.Seconds()}
	v.last = now
}

// share returns the part of the time for which the job may work.
func (y *Yielder) share() float64 {
	share := 1.0
	for _, v := range y.guests {
		if v.resting.requests <= noise {
			continue
		}
		harm := 1 - (v.working.requests/v.working.seconds)/((v.resting.requests-noise)/v.resting.seconds)
		if harm > maxHarm {
			share = min(share, max(maxHarm/harm, minShare))
		}
	}
	return share
}

func scale(d time.Duration, by float64) time.Duration { return time.Duration(float64(d) * by) }
