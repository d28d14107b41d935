package primary

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/storage/wire"
)

// stats collects Stats; the session writes, the API reads.
type stats struct {
	mu     sync.Mutex // guards all
	now    apiv1.Stats
	pause  *hdrhistogram.Histogram // microseconds
	commit *hdrhistogram.Histogram // microseconds
	dirty  *hdrhistogram.Histogram // pages
	held   *hdrhistogram.Histogram // microseconds
	lost   time.Duration           // of all pauses, when the guest had something to do
	begun  uint64                  // sessions
	began  time.Time               // the first epoch
	all    totals
	last   totals // when Lately was asked last
}

// totals are of all that was measured until a time.
type totals struct {
	at              time.Time
	epochs, outputs uint64
	bytes           uint64
	paused          time.Duration
	committed       time.Duration
	held            time.Duration
}

func newStats() *stats {
	h := func() *hdrhistogram.Histogram { return hdrhistogram.New(1, 60_000_000, 2) }
	return &stats{pause: h(), commit: h(), dirty: h(), held: h(), last: totals{at: time.Now()}}
}

// note changes what people are told.
func (s *stats) note(change func(now *apiv1.Stats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.now)
}

func (s *stats) epoch(pause, commit time.Duration, idle bool, c *wire.Checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began.IsZero() {
		s.began = time.Now()
	}
	if !idle {
		s.lost += pause
	}
	s.now.Pages += uint64(c.Count())
	s.now.ZeroPages += uint64(c.Zero())
	s.all.epochs++
	s.all.paused += pause
	s.all.committed += commit
	s.all.bytes += uint64(c.Bytes())
	s.pause.RecordValue(max(1, pause.Microseconds()))
	s.commit.RecordValue(max(1, commit.Microseconds()))
	s.dirty.RecordValue(int64(max(1, c.Count())))
}

func (s *stats) session(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.Session = on; on {
		s.begun++
	}
}

// paused is for how long the guest has been paused for checkpoints, in so many sessions.
func (s *stats) paused() (time.Duration, uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all.paused, s.begun
}

func (s *stats) output(held time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all.outputs++
	s.all.held += held
	_ = s.held.RecordValue(max(1, held.Microseconds()))
}

func (s *stats) sync(done, total uint64) {
	s.note(func(now *apiv1.Stats) { now.SyncPercent = int(min(done, total) * 100 / max(total, 1)) })
}

// input is of this session.
func (s *stats) input(m input.MirrorStats, c wire.Committed, problem string) {
	s.note(func(now *apiv1.Stats) {
		now.InputCopied, now.InputKept, now.InputDropped = m.Copied, c.Kept, c.Dropped
		now.InputMissing, now.InputProblem = c.Missing+m.Failed, problem
	})
}

// Delivered notes what the guest was given when it was restored here.
func (j *Job) Delivered(k input.RecorderStats) {
	j.stats.note(func(now *apiv1.Stats) { now.InputReplayed, now.InputHeard = k.Replayed, k.Heard })
}

func (s *stats) snapshot() apiv1.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.now
	out.Epochs, out.BytesSent = s.all.epochs, s.all.bytes
	ms := func(h *hdrhistogram.Histogram, q float64) float64 { return float64(h.ValueAtQuantile(q)) / 1000 }
	out.PauseP50, out.PauseP99 = ms(s.pause, 50), ms(s.pause, 99)
	out.CommitP50, out.CommitP99 = ms(s.commit, 50), ms(s.commit, 99)
	out.OutputP50, out.OutputP99 = ms(s.held, 50), ms(s.held, 99)
	if ran := time.Since(s.began); !s.began.IsZero() {
		out.Stood, out.Lost = 100*s.all.paused.Seconds()/ran.Seconds(), 100*s.lost.Seconds()/ran.Seconds()
		out.Rate = float64(out.BytesSent) / ran.Seconds()
	}
	out.DirtyP50 = s.dirty.ValueAtQuantile(50)
	return out
}

// Stats are those of the job so far, with the counters of what stands before the network now.
func (j *Job) Stats() apiv1.Stats {
	s := j.stats.snapshot()
	why := virt.PauseReason(j.domain)
	s.Asleep, s.Panicked = why == virt.PausedBySleep, why == virt.PausedByPanic || why == virt.PausedByUser && j.fate.known().panicked()
	j.clock.describe(&s)
	s.Unreachable = j.network.unreachable()
	buffer, gate := j.network.both()
	if buffer != nil {
		c := buffer.Stats()
		s.Backend, s.Held, s.Released, s.Dropped = c.Backend, c.HeldPackets, c.Released, c.Dropped
		s.HeldBytes, s.ReleasedBytes, s.DroppedBytes = c.HeldBytes, c.ReleasedBytes, c.DroppedBytes
	}
	if gate != nil {
		g := gate.Stats()
		s.Leased = g.Open
		s.Dropped, s.DroppedBytes = s.Dropped+g.Dropped, s.DroppedBytes+g.DroppedBytes
	}
	return s
}

// Lately is what was measured since it was asked for last; false: nothing. One goroutine may ask.
func (j *Job) Lately() (x history.Sample, measured bool) {
	s := j.stats
	s.mu.Lock()
	s.all.at = time.Now()
	now, last := s.all, s.last
	s.last = now
	s.mu.Unlock()
	took, epochs := now.at.Sub(last.at).Seconds(), now.epochs-last.epochs
	if epochs == 0 || took <= 0 {
		return x, false
	}
	x.Output = mean(now.committed-last.committed, epochs)
	if outputs := now.outputs - last.outputs; outputs > 0 {
		x.Output = mean(now.held-last.held, outputs)
	}
	x.Stood = min(100, float32(100*(now.paused-last.paused).Seconds()/took))
	x.Rate = float32(float64(now.bytes-last.bytes) / took)
	return x, true
}

// mean is in milliseconds.
func mean(all time.Duration, of uint64) float32 { return float32(1000 * all.Seconds() / float64(of)) }

// epochs is how many were committed.
func (s *stats) epochs() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all.epochs
}
