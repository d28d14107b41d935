package diskmirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file models the path of a disk write in virtual time. The primary's queue and the backup host's storage.Pacer are
// the real ones. The guests, the order of a session's calls, the link and the device are simulated, and no file is written.

// site is some guests whose replicas share a link and a device.
type site struct {
	link      float64 // bytes per second
	lateLink  float64 // replaces link from changeAt on, unless it is 0
	roundTrip time.Duration
	device    device
	guests    []load
	seed      bool // a seed is written to the device too
}

// device writes in the order of arrival, as soon as the page cache has the data.
type device struct {
	iops, rate float64       // scattered writes, and bytes, per second
	latency    time.Duration // of a flush, whatever its size
	journal    bool          // a flush then commits a journal, behind the writes that have arrived meanwhile

	// These apply from changeAt on.
	slower      float64 // divides its speed, unless it is 0
	lateLatency time.Duration
	hang        time.Duration
}

// load describes a guest.
type load struct {
	mode       core.Mode
	rate       float64 // the writes that it wants to make in a second
	depth      int     // the most that it has in flight
	size       int
	sequential bool
	syncs      bool // its first copy lasts for the whole run
	moves      bool // QEMU pauses it for a live migration at moveAt
	rests      bool // it writes nothing in the second half of the time before changeAt
	deaf       bool // its backup host stops reading and granting at changeAt
}

const (
	// The rates and the settled backlog are measured from settledAt on.
	changeAt, moveAt, settledAt, modelEnd = 5 * time.Second, 35 * time.Second, 40 * time.Second, 60 * time.Second

	replyInterval = 25 * time.Millisecond // how often a guest has output
)

// outcome is what a guest has experienced.
type outcome struct {
	writes, copied float64 // per second; copied is in bytes
	total          int     // the writes of the whole run
	lost           error   // why its session has ended
	lostAt         time.Duration
	longestWrite   time.Duration // at the head of its queue
	longestQueued  time.Duration // from the guest's request to its completion
	longestReply   time.Duration // between two commits
	movePause      time.Duration
}

// result is what a site has experienced.
type result struct {
	outcomes         []outcome
	seeded           float64       // bytes per second
	backlog, settled time.Duration // the longest time that the device would have needed for a failover
}

// simulation is a running site.
type simulation struct {
	site
	began   time.Time
	running sync.WaitGroup

	mu               sync.Mutex // guards what follows
	linkFree, idleAt time.Duration
	result
}

func (s *simulation) now() time.Duration { return time.Since(s.began) }

func (s *simulation) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// count adds an amount to a rate, once the site has settled.
func (s *simulation) count(rate *float64, amount int) {
	if s.now() >= settledAt && s.now() < modelEnd {
		s.locked(func() { *rate += float64(amount) / (modelEnd - settledAt).Seconds() })
	}
}

func (s *simulation) longest(d *time.Duration, since time.Time) {
	s.locked(func() { *d = max(*d, time.Since(since)) })
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// realTime returns when the device has worked for so long at its first speed.
func (d device) realTime(worked time.Duration) time.Duration {
	if worked <= changeAt {
		return worked
	}
	return changeAt + d.hang + seconds((worked-changeAt).Seconds()*max(d.slower, 1))
}

// worked is the inverse of realTime.
func (d device) worked(now time.Duration) time.Duration {
	return min(now, changeAt) + seconds(max(now-changeAt-d.hang, 0).Seconds()/max(d.slower, 1))
}

// replicaDisk is a disk on the site's device.
type replicaDisk struct {
	*storage.Pacer
	s    *simulation
	ends [2]uint64 // of the last writes of the guest and of its copy
}

func (s *simulation) newDisk(ctx context.Context, grant func([]wire.Grant)) *replicaDisk {
	flush := func() {
		latency := s.device.latency
		if s.now() >= changeAt {
			latency += s.device.lateLatency
		}
		if s.awaitDevice(ctx); s.device.journal {
			s.awaitDevice(ctx)
		}
		_ = wait.Sleep(ctx, latency)
	}
	stalled := func() bool { return s.now() >= changeAt+750*time.Millisecond && s.now() < changeAt+s.device.hang }
	d := &replicaDisk{Pacer: storage.NewPacer([]storage.PacedDisk{{Flush: flush, Stalled: stalled}}), s: s}
	s.running.Go(func() { d.Run(ctx, func(g []wire.Grant) error { grant(g); return nil }) })
	return d
}

// awaitDevice returns when the device has completed the writes so far.
func (s *simulation) awaitDevice(ctx context.Context) {
	var until time.Duration
	s.locked(func() { until = s.device.realTime(s.idleAt) })
	_ = wait.Sleep(ctx, until-s.now())
}

// copyOffset is where a copy begins. The guests write below it.
const copyOffset = 1 << 50

func (d *replicaDisk) apply(writes []wire.DiskWrite) {
	s, work, now := d.s, 0.0, time.Now()
	for _, w := range writes {
		takes, end := float64(w.Length)/s.device.rate, &d.ends[w.Offset/copyOffset]
		if w.Offset != *end {
			takes = max(takes, 1/s.device.iops)
		}
		work, *end = work+takes, w.Offset+w.Length
	}
	s.locked(func() {
		if s.now() >= modelEnd { // The flushes no longer wait.
			return
		}
		s.idleAt = max(s.idleAt, s.device.worked(s.now())) + seconds(work)
		backlog := s.device.realTime(s.idleAt) - s.now()
		if s.backlog = max(s.backlog, backlog); s.now() >= settledAt {
			s.settled = max(s.settled, backlog)
		}
	})
	for _, w := range writes { // A flush that starts now finds them on the device.
		d.Record(now, w)
	}
}

// transmit returns when the link has carried so many bytes. The connections take turns of a few milliseconds.
func (s *simulation) transmit(ctx context.Context, bytes int) (err error) {
	link := s.link
	if s.now() >= changeAt {
		link = cmp.Or(s.lateLink, link)
	}
	for turn := int(link / 250); bytes > 0 && err == nil; bytes -= turn {
		var until time.Duration
		s.locked(func() {
			s.linkFree = max(s.linkFree, s.now()) + seconds(float64(min(bytes, turn))/link)
			until = s.linkFree
		})
		err = wait.Sleep(ctx, until-s.now())
	}
	return err
}

// delayLine returns a function that runs its arguments in order, each half a round trip later.
func (s *simulation) delayLine(ctx context.Context) func(func()) {
	type frame struct {
		due  time.Time
		take func()
	}
	frames := make(chan frame, 1024)
	s.running.Go(func() {
		for {
			select {
			case f := <-frames:
				if wait.Sleep(ctx, time.Until(f.due)) == nil {
					f.take()
				}
			case <-ctx.Done():
				return
			}
		}
	})
	return func(take func()) {
		select {
		case frames <- frame{time.Now().Add(s.roundTrip / 2), take}:
		case <-ctx.Done():
		}
	}
}

// modelGuest is a guest with its session.
type modelGuest struct {
	load
	*outcome
	s      *simulation
	ctx    context.Context
	mirror *Mirror
	disk   *replicaDisk
	toPeer func(func())
	staged map[uint64][]wire.DiskWrite // by epoch; only toPeer's goroutine uses it

	// These are guarded by s.mu.
	inFlight []time.Time // when each was issued
	issued   time.Time   // until when its writes have been issued
	paused   int
}

func (s *simulation) start(ctx context.Context, l load, o *outcome) {
	ctx, cancel := context.WithCancelCause(ctx)
	q := newQueue(ctx, func(err error) {
		s.locked(func() {
			if ctx.Err() == nil {
				o.lost, o.lostAt = err, s.now()
			}
		})
		cancel(err)
	})
	if l.mode == core.ModeRestart {
		q.epochs = diskEpochs
	}
	g := &modelGuest{
		load: l, outcome: o, s: s, ctx: ctx, mirror: &Mirror{queue: q}, issued: time.Now(),
		toPeer: s.delayLine(ctx), staged: map[uint64][]wire.DiskWrite{},
	}
	g.mirror.session.Policy.Mode = l.mode
	toPrimary := s.delayLine(ctx)
	g.disk = s.newDisk(ctx, func(grants []wire.Grant) {
		if !g.isDeaf() {
			toPrimary(func() { q.grant(grants) })
		}
	})

	s.running.Go(func() { q.run(g.send) })
	s.running.Go(g.write)
	if l.syncs {
		s.running.Go(g.copy)
	} else {
		s.running.Go(g.commit)
	}
	if l.moves {
		s.running.Go(g.move)
	}
}

func (g *modelGuest) isDeaf() bool { return g.deaf && g.s.now() >= changeAt }

func (g *modelGuest) send(ctx context.Context, epoch uint64, writes []wire.DiskWrite) error {
	writes, bytes := slices.Clone(writes), 0
	for _, w := range writes {
		bytes += len(w.Data)
	}
	if g.isDeaf() {
		return wait.Sleep(ctx, time.Hour)
	}
	err := g.s.transmit(ctx, bytes)
	g.toPeer(func() {
		if epoch == 1 {
			g.disk.apply(writes)
		} else {
			g.staged[epoch] = append(g.staged[epoch], writes...)
		}
	})
	return err
}

// issue adds the writes that have become due to those in flight, and returns their number.
func (g *modelGuest) issue() (inFlight int) {
	g.s.locked(func() {
		due := int(time.Since(g.issued).Seconds() * g.rate)
		g.issued = g.issued.Add(seconds(float64(due) / g.rate))
		if now := g.s.now(); g.rests && now >= changeAt/2 && now < changeAt {
			due = 0
		}
		for ; due > 0 && g.paused == 0 && len(g.inFlight) < g.depth; due-- {
			g.inFlight = append(g.inFlight, time.Now())
		}
		inFlight = len(g.inFlight)
	})
	return inFlight
}

// write passes the writes in flight to the queue one at a time, as the NBD server does.
func (g *modelGuest) write() {
	for offset := uint64(0); wait.Sleep(g.ctx, min(max(seconds(1/g.rate), time.Millisecond), 5*time.Millisecond)) == nil; {
		for g.issue() > 0 {
			if offset += uint64(g.size); !g.sequential {
				offset += 8192
			}
			began := time.Now()
			if g.mirror.queue.put(wire.DiskWrite{Offset: offset, Length: uint64(g.size), Data: megabyte[:g.size]}) != nil {
				return
			}
			g.s.longest(&g.longestWrite, began)
			g.s.count(&g.writes, 1)
			g.s.locked(func() {
				g.longestQueued = max(g.longestQueued, time.Since(g.inFlight[0]))
				g.inFlight, g.total = g.inFlight[1:], g.total+1
			})
		}
	}
}

// pause returns when the writes in flight are complete.
func (g *modelGuest) pause() (resume func()) {
	g.issue()
	g.s.locked(func() { g.paused++ })
	for g.issue() > 0 && wait.Sleep(g.ctx, time.Millisecond) == nil {
		continue
	}
	return func() { g.s.locked(func() { g.paused-- }) }
}

func (g *modelGuest) copy() {
	for offset := uint64(copyOffset); ; offset += 1 << 20 {
		w := wire.DiskWrite{Offset: offset, Length: 1 << 20, Data: megabyte}
		if g.mirror.queue.add(0, true, func() wire.DiskWrite { return w }) != nil {
			return
		}
		g.s.count(&g.copied, 1<<20)
	}
}

// commit ends the epochs, as package replication does.
func (g *modelGuest) commit() {
	m, q := g.mirror, g.mirror.queue
	var allowance pacing.Allowance
	for epoch := uint64(1); g.ctx.Err() == nil; epoch++ {
		began := time.Now()
		running, end := wait.WithEvents(g.ctx, m.CommitDue())
		_ = wait.Sleep(running, replyInterval)
		end()

		resume := func() {}
		if g.mode != core.ModeRestart {
			m.AwaitCredit(time.Hour)
			m.LiftLimit()
			resume = g.pause()
		}
		limit := time.AfterFunc(time.Until(allowance.Begin(time.Now())), func() { q.abort(pacing.ErrTooSlow) })
		_, _ = q.endEpoch() // An error ends the session.
		if resume(); g.mode != core.ModeRestart {
			m.RestoreLimit()
		}
		if q.sent(epoch) != nil {
			return
		}
		g.toPeer(func() {
			g.disk.apply(g.staged[epoch])
			delete(g.staged, epoch)
			g.disk.NoteCommit()
		})
		_ = wait.Sleep(g.ctx, g.s.roundTrip)
		q.committed(epoch)
		limit.Stop()
		allowance.End(time.Now(), false)
		g.s.longest(&g.longestReply, began)
	}
}

func (g *modelGuest) move() {
	if wait.Sleep(g.ctx, moveAt) != nil {
		return
	}
	defer g.s.longest(&g.movePause, time.Now())
	monitor := g.mirror.Pausing(qmp.New(qmptest.NewMonitor(func(string, json.RawMessage, []*os.File) (any, error) {
		g.pause()()
		return struct{}{}, nil
	})))
	_ = monitor.Execute(context.WithoutCancel(g.ctx), "stop", nil, nil) // It cannot fail.
}

// writeSeed writes whenever it has the credit of a copy, as package seed does. It comes from another host.
func (s *simulation) writeSeed(ctx context.Context) {
	var limit, written wire.Quota
	d := s.newDisk(ctx, func(g []wire.Grant) { s.locked(func() { limit = g[0].Bulk }) })
	for wait.Sleep(ctx, seconds((1<<20)/s.link)) == nil {
		allowed := false
		if s.locked(func() { allowed = written.Below(limit) }); allowed {
			w := wire.DiskWrite{Offset: copyOffset + written.Bytes, Length: 1 << 20, Data: megabyte}
			written.Add(w)
			d.apply([]wire.DiskWrite{w})
			s.count(&s.seeded, 1<<20)
		}
	}
}

func (c site) run(t *testing.T) (r result) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{site: c, began: time.Now(), result: result{outcomes: make([]outcome, len(c.guests))}}
		ctx, stop := context.WithTimeout(t.Context(), modelEnd)
		defer stop()
		for i, l := range c.guests {
			s.start(ctx, l, &s.outcomes[i])
			_ = wait.Sleep(ctx, 37*time.Millisecond) // Their flushes must not coincide.
		}
		if c.seed {
			s.writeSeed(ctx)
		}
		s.running.Wait()
		r = s.result
	})
	return r
}

// lastSpeed returns the scattered writes and the bytes that the device can write in a second, in the end.
func (d device) lastSpeed() (iops, rate float64) {
	return d.iops / max(d.slower, 1), d.rate / max(d.slower, 1)
}

// alone returns the writes per second that a guest could make if it had the link and the device to itself.
func (c site) alone(l load) float64 {
	iops, rate := c.device.lastSpeed()
	most := min(l.rate, min(c.link, rate)/float64(l.size), float64(l.depth)*1000)
	if l.sequential {
		return most
	}
	return min(most, iops)
}

// isQuiet reports whether a guest needs so little that nothing may slow it down.
func (c site) isQuiet(l load) bool {
	unlimited := l
	unlimited.rate = 1e9
	return l.rate <= min(100, c.alone(unlimited)/float64(4*len(c.guests)))
}

// outruns reports whether the writes that checkpoints have to complete are more than half of what the device can write.
func (c site) outruns() bool {
	busy := 0.0
	for _, l := range c.guests {
		if unlimited := (load{rate: 1e9, depth: 1e6, size: l.size, sequential: l.sequential}); l.mode != core.ModeRestart && !l.syncs {
			busy += min(l.rate, float64(l.depth)/maxRepayment.Seconds()) / c.alone(unlimited)
		}
	}
	return busy > 0.5
}

// check runs the site, and checks what hamgr promises for any load.
func (c site) check(t *testing.T) result {
	t.Helper()
	r := c.run(t)
	failf := func(format string, args ...any) {
		t.Helper()
		t.Errorf("%s\n%+v\n%+v", fmt.Sprintf(format, args...), c, r)
	}

	// The window from before a device slowed down or hung takes longer, and so does the first one, of 100 writes.
	const failover, movePause = 7 * time.Second, 1500 * time.Millisecond
	first := failover + seconds((2+c.device.hang.Seconds()/2)*max(c.device.slower, 100/c.device.iops))
	iops, rate := c.device.lastSpeed()
	writers, syncs, moved := 0, 0, time.Duration(0)
	for _, l := range c.guests {
		if l.moves { // Its pause completes the writes in flight.
			moved += seconds(float64(l.depth) / iops)
		}
		if l.syncs {
			syncs++
		}
		if !c.isQuiet(l) {
			writers++
		}
	}
	if !c.outruns() && c.device.hang <= 5*time.Second && (r.backlog > first+c.device.hang+moved || r.settled > failover+moved) {
		failf("a failover would flush for %v, and in the end for %v", r.backlog, r.settled)
	}

	// After flushes have become slow, several writers need over a minute to regain their speed, and from 2 s on the
	// quiet ones can be slowed too.
	single := len(c.guests) == 1 && !c.seed
	steady := c.device.hang == 0 && moved < failover && !c.outruns() && (c.device.lateLatency == 0 || single && syncs == 0)
	for i, l := range c.guests {
		switch o := r.outcomes[i]; {
		case l.deaf:
			if o.lost == nil || o.lostAt > changeAt+maxBlocked+2*time.Second {
				failf("guest %d waited for a hung backup host until %v", i, o.lostAt)
			}
		case o.lost != nil:
			failf("guest %d lost its replica after %v: %v", i, o.lostAt, o.lost)
		case c.isQuiet(l) && c.device.lateLatency < 2*time.Second && max(o.longestReply, o.longestWrite) >= time.Second:
			failf("the quiet guest %d was silent for %v", i, max(o.longestReply, o.longestWrite))
		case o.longestReply >= pacing.MaxDelay:
			failf("guest %d was silent for %v", i, o.longestReply)
		case o.movePause > movePause:
			failf("the move of guest %d paused it for %v", i, o.movePause)
		case steady && l.syncs && o.copied == 0:
			failf("the copy of guest %d stood still", i)
		case steady && (c.isQuiet(l) && !l.syncs || single || writers == 1 && !c.seed && syncs == 0) && o.writes < c.alone(l)/2:
			failf("guest %d made %.1f writes a second, and %.1f alone", i, o.writes, c.alone(l))
		}
	}
	if steady && c.seed && writers+syncs == 0 && r.seeded < min(c.link, rate)/2 {
		failf("the seed wrote %.0f MB/s, and %.0f alone", r.seeded/1e6, min(c.link, rate)/1e6)
	}
	return r
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func drawSite(random *rand.Rand) site {
	c := site{
		link: pick(random, 12e6, 125e6, 125e6, 1250e6), roundTrip: pick[time.Duration](random, 1, 1, 5, 10) * time.Millisecond,
		device: pick(random,
			device{iops: 20, rate: 20e6}, device{iops: 33, rate: 60e6}, device{iops: 125, rate: 150e6},
			device{iops: 1000, rate: 600e6}, device{iops: 6400, rate: 1e9}, device{iops: 100_000, rate: 2e9}),
		seed: random.IntN(4) == 0,
	}
	c.device.latency = pick[time.Duration](random, 1, 5, 15, 100) * time.Millisecond
	c.device.journal = random.IntN(2) == 0
	switch random.IntN(6) {
	case 0, 1:
		c.device.slower = min(pick(random, 3.0, 20), c.device.iops/20)
	case 2:
		c.device.lateLatency = pick[time.Duration](random, 800, 1500, 2500) * time.Millisecond
	case 3:
		c.device.hang = pick[time.Duration](random, 2, 5, 20) * time.Second
	}

	for range 1 + random.IntN(4) {
		l := load{
			mode: pick(random, core.Buffer, core.ModeRestart), rate: pick(random, 1.0, 10, 100, 2000, 10_000),
			depth: pick(random, 1, 4, 16, 256), size: pick(random, 4096, 4096, 64<<10, 1<<20),
			sequential: random.IntN(3) == 0, syncs: random.IntN(5) == 0,
		}
		if l.mode == core.Buffer { // See TestDataPathWithManyWritesInFlight.
			l.depth = max(min(l.depth, int(c.link/4)/l.size), 1)
		}
		l.moves = l.mode == core.ModeRestart && !l.syncs && l.size == 4096 && random.IntN(2) == 0
		c.guests = append(c.guests, l)
	}
	return c
}

func checkDrawnSites(t *testing.T, from, to uint64) {
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { drawSite(rand.New(rand.NewPCG(seed, 0))).check(t) })
	}
}

const quickSites = 8

func TestDataPathKeepsItsPromises(t *testing.T) { checkDrawnSites(t, 0, quickSites) }

// A guest's driver resets a disk after 30 s, and this device needs longer for the window that it had.
func TestDataPathCompletesAFullQueueAfterAWriteCacheHasFilled(t *testing.T) {
	c := site{
		link: 125e6, roundTrip: time.Millisecond, device: device{iops: 6400, rate: 1e9, latency: 5 * time.Millisecond, slower: 50},
		guests: []load{{mode: core.ModeRestart, rate: 10_000, depth: 256, size: 4096}},
	}
	if o := c.run(t).outcomes[0]; o.lost != nil || o.longestQueued > 20*time.Second {
		t.Errorf("got a write that took %v, and the error %v", o.longestQueued, o.lost)
	}
}

// A reply that just misses a checkpoint waits for two commits, and each of them includes all writes in flight. If the link
// cannot carry those in time, the limit on the guest's delay takes precedence over its replica.
func TestDataPathWithManyWritesInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		mode  core.Mode
		depth int
		want  error
	}{
		"a second of the link":         {core.Buffer, 6, nil},
		"over two seconds of the link": {core.Buffer, 16, pacing.ErrTooSlow},
		"any number in restart mode":   {core.ModeRestart, 256, nil},
	} {
		s := site{
			link: 6.25e6, roundTrip: 10 * time.Millisecond, device: device{iops: 100_000, rate: 2e9},
			guests: []load{{mode: c.mode, rate: 1000, depth: c.depth, size: 1 << 20, sequential: true}},
		}
		if o := s.run(t).outcomes[0]; !errors.Is(o.lost, c.want) || o.lostAt > pacing.MaxDelay+time.Second {
			t.Errorf("%s: got the error %v after %v, want %v", name, o.lost, o.lostAt, c.want)
		}
	}
}

// The guest's queue has grown on a free link, which is slow or shared when it next writes.
func TestDataPathAfterTheLinkHasBecomeSlow(t *testing.T) {
	s := site{
		link: 125e6, lateLink: 6.25e6, roundTrip: 10 * time.Millisecond, device: device{iops: 100_000, rate: 2e9},
		guests: []load{{mode: core.Buffer, rate: 10_000, depth: 6, size: 1 << 20, sequential: true, rests: true}},
	}
	if o := s.run(t).outcomes[0]; o.lost != nil || o.writes < 5 {
		t.Errorf("got %.1f writes a second, and the error %v after %v", o.writes, o.lost, o.lostAt)
	}
}

func TestDataPathInHardCases(t *testing.T) {
	hardDisk, flash := device{iops: 125, rate: 150e6}, device{iops: 100_000, rate: 2e9}
	pages := func(mode core.Mode, rate float64, depth int) load {
		return load{mode: mode, rate: rate, depth: depth, size: 4096}
	}
	database := pages(core.ModeRestart, 100, 4)
	with := func(l load, change func(*load)) load {
		change(&l)
		return l
	}
	syncing := with(database, func(l *load) { l.syncs, l.depth = true, 1 })

	for name, c := range map[string]struct {
		site
		backlog time.Duration // at most, in the end; 0 if check's limit is enough
	}{
		"a first copy over a slow link": {site: site{link: 5e6, device: flash, guests: []load{syncing}}},
		"a first copy of a busy guest": {site: site{
			device: hardDisk, guests: []load{with(syncing, func(l *load) { l.rate, l.depth = 5000, 32 })},
		}},
		"a deep queue in buffer mode": {site{device: hardDisk, guests: []load{pages(core.Buffer, 10_000, 256)}}, 5 * time.Second},
		"a backup host that hangs during a sync": {site: site{
			device: hardDisk, guests: []load{with(syncing, func(l *load) { l.deaf = true })},
		}},
		"a seed beside replicas": {site: site{link: 250e6, device: flash, seed: true, guests: slices.Repeat([]load{database}, 10)}},
		"slow flushes of a fast device": {site: site{
			device: device{iops: 100_000, rate: 2e9, lateLatency: 2500 * time.Millisecond},
			guests: []load{pages(core.ModeRestart, 2000, 16)},
		}},
		"a move with three deep queues": {site: site{
			device: hardDisk, guests: []load{with(pages(core.ModeRestart, 10_000, 768), func(l *load) { l.moves = true })},
		}},
		"a write cache that fills": {site: site{
			device: device{iops: 20_000, rate: 2e9, slower: 20}, guests: []load{pages(core.ModeRestart, 15_000, 32), database},
		}},
		"a log in buffer mode": {site: site{
			roundTrip: 50 * time.Millisecond, device: flash,
			guests: []load{with(pages(core.Buffer, 12_000, 16), func(l *load) { l.sequential = true })},
		}},
		"a RAID check": {site{device: device{iops: 250, rate: 150e6, slower: 7.5, journal: true}, guests: []load{database}}, 3 * time.Second},
		"a quiet guest beside a bulk writer": {site{
			device: hardDisk, guests: []load{pages(core.ModeRestart, 10_000, 256), pages(core.Buffer, 10, 1)},
		}, 2 * time.Second},
		"a link of 8 Mbit/s": {site: site{link: 1e6, device: flash, guests: []load{pages(core.ModeRestart, 10_000, 32)}}},
	} {
		t.Run(name, func(t *testing.T) {
			c.link, c.roundTrip = cmp.Or(c.link, 125e6), cmp.Or(c.roundTrip, time.Millisecond)
			c.device.latency = 5 * time.Millisecond
			r := c.check(t)
			if c.backlog > 0 && r.settled > c.backlog {
				t.Errorf("got a backlog of %v, want at most %v", r.settled, c.backlog)
			}
			for i, l := range c.guests {
				if got, want := r.outcomes[i].total, l.rate*modelEnd.Seconds(); c.isQuiet(l) && float64(got) < 0.9*want {
					t.Errorf("the quiet guest %d made %d of %.0f writes", i, got, want)
				}
			}
		})
	}
}
