package backlog

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const kib, mib = 1 << 10, 1 << 20

// drive is a device in simulated time. It transfers pages in order, after a latency that requests spend in parallel.
type drive struct {
	Queue
	disk

	lock  sync.Mutex
	free  time.Time     // when the last transfer ends
	worst time.Duration // the longest time that a page has waited for others
}

func (d *drive) change(to disk) {
	d.lock.Lock()
	defer d.lock.Unlock()
	d.disk, d.worst = to, 0
}

// cached is a file on a drive.
type cached struct {
	Dirty
	on      *drive
	changed []int64             // the sorted offsets of the pages that have not been started
	due     map[int64]time.Time // of each step, by its offset
	folio   int64               // is written as a whole
	started func()              // may be nil
}

// file returns a file with count writes of size bytes, at intervals of stride.
func (d *drive) file(count, size, stride int64) *cached {
	f := &cached{on: d, due: map[int64]time.Time{}, folio: min(size, 128*kib)}
	for i := range count {
		f.write(i*stride, size)
	}
	return f
}

// write must be behind all earlier writes.
func (f *cached) write(offset, length int64) {
	for at := offset; at < offset+length; at += pageSize {
		f.changed = append(f.changed, at)
	}
	f.Add(uint64(offset), uint64(length))
}

// mustBeBounded rejects a length of 0, which the kernel takes for the whole rest of the file.
func mustBeBounded(length int64) {
	if length == 0 {
		panic("a step has no length")
	}
}

func (f *cached) StartRange(offset, length int64) {
	mustBeBounded(length)
	first, _ := slices.BinarySearch(f.changed, offset/f.folio*f.folio)
	end, _ := slices.BinarySearch(f.changed, (offset+length+f.folio-1)/f.folio*f.folio)
	var work Load
	for i := first; i < end; i++ {
		if work.Bytes += pageSize; i == first || f.changed[i-1] != f.changed[i]-pageSize {
			work.Extents++
		}
	}
	f.changed = slices.Delete(f.changed, first, end)

	d := f.on
	if work == (Load{}) {
		return
	}
	d.lock.Lock()
	ready := time.Now().Add(d.disk.latency)
	if d.free.Before(ready) {
		d.free = ready
	}
	d.free = d.free.Add(time.Duration(work.seconds(d.speed) * 1e9))
	f.due[offset], d.worst = d.free, max(d.worst, d.free.Sub(ready))
	d.lock.Unlock()
	if f.started != nil {
		f.started()
	}
}

func (f *cached) AwaitRange(offset, length int64) {
	mustBeBounded(length)
	time.Sleep(time.Until(f.due[offset]))
}

func (f *cached) writeAll() time.Duration {
	began := time.Now()
	for left := true; left; {
		left = f.WriteBack(&f.on.Queue, f)
	}
	return time.Since(began)
}

var slowDisk = disk{speed: Load{250, 15e6}, latency: 4 * time.Millisecond}

func TestLoneWriterKeepsItsSpeedWithAShortQueue(t *testing.T) {
	for name, c := range map[string]struct {
		disk
		seconds float64
	}{
		"15 MB/s":     {slowDisk, 5},
		"a hard disk": {hardDisk, 5},
		"a SAN":       {san, 4},
		"flash":       {disk{speed: Load{20_000, 1e9}}, 2},
		"40 ms":       {disk{speed: Load{1000, 50e6}, latency: 40 * time.Millisecond}, 20},
		"300 ms":      {disk{speed: Load{200, 5e6}, latency: 300 * time.Millisecond}, 150},
	} {
		for pattern, file := range map[string]func(*drive) *cached{
			"a stream": func(d *drive) *cached { return d.file(1, int64(c.seconds*c.speed.Bytes)/pageSize*pageSize, 0) },
			"pages":    func(d *drive) *cached { return d.file(int64(c.seconds*c.speed.Extents), pageSize, 5*pageSize) },
		} {
			t.Run(name+", "+pattern, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := &drive{disk: c.disk}
					f := file(d)
					time.AfterFunc(time.Duration(c.seconds/4*1e9), func() { d.change(c.disk) }) // The speed is known by then.
					took, most := f.writeAll(), max(queueTime, queueLatencies*c.latency)*5/4
					if cost := took.Seconds()/c.seconds - 1; cost > 0.1 || d.worst > most || len(f.changed) > 0 {
						t.Errorf("got a cost of %.0f%%, a queue of %v and %d pages left, want at most 10%%, %v and none",
							100*cost, d.worst, len(f.changed), most)
					}
					if d.held != (Load{}) || d.writers != 0 {
						t.Errorf("got %v and %d writers in the queue at the end, want none", d.held, d.writers)
					}
				})
			})
		}
	}
}

func TestQueueFollowsAChangeOfTheDevice(t *testing.T) {
	fast, late := disk{speed: Load{2500, 150e6}, latency: slowDisk.latency}, disk{speed: slowDisk.speed, latency: 200 * time.Millisecond}
	for name, c := range map[string]struct{ from, to disk }{
		"ten times slower": {fast, slowDisk}, "ten times faster": {slowDisk, fast},
		"a long latency": {slowDisk, late}, "a short one again": {late, slowDisk},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &drive{disk: c.from}
				f := d.file(maxWords, pageSize, 2*pageSize)
				var writing sync.WaitGroup
				writing.Go(func() { f.writeAll() })
				defer writing.Wait()
				defer f.Forget()
				left := func(after time.Duration) float64 {
					time.Sleep(after)
					synctest.Wait()
					return float64(len(f.changed))
				}

				left(3 * time.Second)
				d.change(c.to)
				before := left(max(4*time.Second, 40*max(c.from.latency, c.to.latency)))
				d.change(c.to)
				rate, most := (before-left(16*time.Second))/16, max(queueTime, queueLatencies*c.to.latency)*5/4
				if rate < 0.9*c.to.speed.Extents || d.worst > most {
					t.Errorf("got %.0f writes a second and a queue of %v, want 90%% of %.0f and at most %v",
						rate, d.worst, c.to.speed.Extents, most)
				}
			})
		})
	}
}

func TestWritersShareTheQueueOfTheirDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, size = 4, 160 * mib
		d := &drive{disk: hardDisk}
		time.AfterFunc(2*time.Second, func() { d.change(hardDisk) })
		var writing sync.WaitGroup
		for range writers {
			f := d.file(1, size, 0)
			writing.Go(func() {
				if share := f.writeAll().Seconds() * hardDisk.speed.Bytes / (writers * size); share < 0.7 || share > 1.1 {
					t.Errorf("a writer has ended after %.2f of the device's time for all, want 0.7 to 1.1", share)
				}
			})
		}
		if writing.Wait(); d.worst > 2*queueTime {
			t.Errorf("got a queue of %v, want about %v", d.worst, queueTime)
		}
	})
}

func TestOnlyAFileWithSeveralStepsTakesAShareOfTheQueue(t *testing.T) {
	for size, want := range map[int64]int{16 * kib: 0, 8 * mib: 1} {
		synctest.Test(t, func(t *testing.T) {
			d, most := &drive{disk: slowDisk}, 0
			f := d.file(1, size, 0)
			f.started = func() { most = max(most, d.writers) }
			if f.writeAll(); most != want {
				t.Errorf("%d bytes: got %d writers, want %d", size, most, want)
			}
		})
	}
}

func TestFlushWaitsOnlyForALargeBacklogOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &drive{disk: slowDisk}
		bulk, quiet, busy := d.file(1, 64*mib, 0), d.file(1, 16*kib, 0), d.file(1, 2*mib, 0)
		var flushing sync.WaitGroup
		flushing.Go(func() { bulk.PrepareFlush(&d.Queue, bulk) })
		time.Sleep(time.Second)

		began := time.Now()
		quiet.running.Lock()
		if quiet.PrepareFlush(&d.Queue, quiet); time.Since(began) > 0 {
			t.Errorf("a small flush has waited for %v, want no wait", time.Since(began))
		}
		if busy.PrepareFlush(&d.Queue, busy); time.Since(began) > time.Second || len(busy.changed) > 0 {
			t.Errorf("got %d pages left after %v, want none within a second", len(busy.changed), time.Since(began))
		}
		if flushing.Wait(); len(bulk.changed) > 0 {
			t.Errorf("got %d pages of the bulk writer left for its flush, want none", len(bulk.changed))
		}
	})
}

func TestWriterThatStaysAheadDelaysNoFlushForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &drive{disk: slowDisk}
		f, end := d.file(1, 8*mib, 0), int64(8*mib)
		f.started = func() { f.write(end, mib); end += mib }
		for name, run := range map[string]func() bool{
			"the flush":      func() bool { f.PrepareFlush(&d.Queue, f); return true },
			"the write-back": func() bool { return f.WriteBack(&d.Queue, f) },
		} {
			began := time.Now()
			if left, took := run(), time.Since(began); !left || took < longestRun || took > longestRun+time.Second {
				t.Errorf("%s has ended after %v with pages left: %t, want %v and true", name, took, left, longestRun)
			}
		}
	})
}

func TestStepsSweepOverEachPageOnce(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var d Dirty
		want := map[int64]bool{}
		for range 1 + random.IntN(20) {
			offset, length := random.Int64N(2*mib), 1+random.Int64N(kib<<random.IntN(10))
			d.Add(uint64(offset), uint64(length))
			for page := offset / pageSize; page*pageSize < offset+length; page++ {
				want[page] = true
			}
		}

		size := Load{float64(1 + random.IntN(8)), float64(pageSize * (1 + random.IntN(300)))}
		for more := true; more; {
			exceeded := d.exceeds(size)
			var s writeStep
			s, more = d.take(size)
			var got Load
			first := s.offset / pageSize
			for page := first + s.length/pageSize - 1; page >= first; page-- {
				if want[page] {
					if got.Bytes += pageSize; !want[page-1] {
						got.Extents++
					}
				}
				delete(want, page)
			}
			if got != s.Load || got.Bytes == 0 || got.seconds(size) > 1 || exceeded != more || s.full != more || more != (len(want) > 0) {
				t.Fatalf("got %+v with %v for a size of %v, exceeded = %t, more = %t, and %d pages left",
					s, got, size, exceeded, more, len(want))
			}
		}
		if len(d.pages) > 0 {
			t.Fatalf("got %d words in memory after the last step, want none", len(d.pages))
		}
	}
}

func TestHotPagesDoNotStarveLaterOnes(t *testing.T) {
	var d Dirty
	var got []int64
	for _, writes := range [][]uint64{{1, 2, 3}, {0}, {}, {4, 5}, {0}, {3, 1}, {}, {}, {1, 2}, {}} {
		for _, at := range writes {
			d.Add(at*mib, 1)
		}
		s, _ := d.take(smallestStep)
		got = append(got, s.offset/mib)
	}
	if want := []int64{1, 2, 3, 0, 4, 5, 0, 1, 3, 1}; !slices.Equal(got, want) {
		t.Errorf("got steps at %v MiB, want %v", got, want)
	}

	d.Add(2*mib, 1)
	d.Add(3*mib, 1)
	d.take(smallestStep)
	d.Forget()
	d.Add(mib, 1)
	if s, more := d.take(smallestStep); s.offset != mib || more {
		t.Errorf("got a step at %d and more = %t behind the cursor, want the only page", s.offset, more)
	}
}

func TestProbesAreSpreadOverTheFile(t *testing.T) {
	var d Dirty
	if s, more := d.takeProbe(); s.length > 0 || more {
		t.Errorf("got %+v and more = %t without pages", s, more)
	}
	for i := range uint64(1000) {
		d.Add((999-i)*wordBytes, wordBytes)
	}
	var last int64
	for range 50 {
		s, more := d.takeProbe()
		if last = max(last, s.offset); s.Load != smallestStep || !s.probe || !more || !slices.IsSorted(d.words) {
			t.Fatalf("got %+v and more = %t, want a probe of the smallest size", s, more)
		}
	}
	if last < 100*wordBytes || d.cursor != 0 {
		t.Errorf("got probes up to %d and the cursor %d, want them everywhere, and the sweep unchanged", last, d.cursor)
	}
}

func TestDirtyPagesTakeBoundedMemory(t *testing.T) {
	var d Dirty
	d.Add(0, 1)
	d.Add(pageSize, 1<<40)
	if len(d.words) != maxWords || !slices.Equal(d.words, slices.Sorted(maps.Keys(d.pages))) {
		t.Errorf("got %d words and %d keys, want the same %d", len(d.words), len(d.pages), maxWords)
	}
	if d.Forget(); d.pages != nil || d.exceeds(smallestStep) {
		t.Error("got pages after Forget, want none")
	}
}

func TestRulesOfThePortion(t *testing.T) {
	now, portion := time.Now(), Load{100, 100 * mib}
	for name, c := range map[string]struct {
		ahead Load
		full  bool
		took  time.Duration
		want  Load
	}{
		"a quick step":             {Load{1, 80 * mib}, true, queueTime * 2 / 3, Load{100, 120 * mib}},
		"clean pages":              {Load{100, mib}, true, 0, Load{200, 100 * mib}},
		"a small step":             {portion, false, 0, portion},
		"a step just in time":      {Load{1, 50 * mib}, true, queueTime, portion},
		"a slow step":              {Load{1, 50 * mib}, false, 2 * queueTime, Load{25, 25 * mib}},
		"one of a former, larger":  {portion.times(4), true, 2 * queueTime, portion},
		"a stall leaves some work": {portion, true, time.Hour, smallestStep},
	} {
		q := Queue{portion: portion}
		q.end(now, &writeStep{ahead: c.ahead, full: c.full, began: now.Add(-c.took)})
		if q.portion.seconds(c.want) > 1.001 || c.want.seconds(q.portion) > 1.001 || q.filled.Equal(now) != c.full {
			t.Errorf("%s: got %v, filled at %v, want %v", name, q.portion, q.filled, c.want)
		}
	}
}

func TestSizeOfAStep(t *testing.T) {
	now, portion := time.Now(), Load{100, 100 * mib}
	for name, c := range map[string]struct {
		queue *Queue
		want  Load
	}{
		"an unknown device": {&Queue{}, Load{16, 2 * mib}},
		"an idle one":       {&Queue{portion: Load{8, 100 * mib}, filled: now.Add(-soonestProbe)}, Load{4, 2 * mib}},
		"a lone writer":     {&Queue{portion: portion, filled: now, writers: 1}, Load{50, 50 * mib}},
		"four writers":      {&Queue{portion: portion, filled: now, writers: 4}, Load{12.5, 12.5 * mib}},
		"a crowd":           {&Queue{portion: portion, filled: now, writers: 4000}, smallestStep},
	} {
		if got, _ := c.queue.limit(now); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestSlowProbeIsRepeatedImmediately(t *testing.T) {
	var q Queue
	now := time.Now()
	for _, took := range []time.Duration{5 * time.Millisecond, 300 * time.Millisecond} {
		now = now.Add(2 * soonestProbe)
		q.end(now, &writeStep{probe: true, began: now.Add(-took)})
	}
	q.end(now, &writeStep{probe: true, began: now.Add(-290 * time.Millisecond)}) // That of another file.
	if _, due := q.limit(now); !due {
		t.Errorf("a single flush has set the latency to %v", q.latency)
	}
}

func TestRulesOfTheLatency(t *testing.T) {
	const ms = time.Millisecond
	var q Queue
	now := time.Now()
	for i, c := range []struct {
		ahead               Load
		took, latency, next time.Duration
	}{
		{smallestStep, 5 * ms, 0, 0}, // It has waited for another file.
		{Load{}, 5 * ms, 5 * ms, soonestProbe},
		{Load{}, 50 * ms, 50 * ms, 2 * time.Second},
		{Load{}, 76 * ms, 76 * ms, 0},
		{Load{}, 500 * ms, 500 * ms, 0},
		{Load{}, 500 * ms, 500 * ms, longestProbe},
		{Load{}, ms, ms, soonestProbe},
	} {
		now = now.Add(time.Minute)
		q.end(now, &writeStep{probe: true, ahead: c.ahead, began: now.Add(-c.took)})
		_, early := q.limit(now.Add(c.next - 1))
		if _, due := q.limit(now.Add(c.next)); q.latency != c.latency || !due || early != (c.next == 0) {
			t.Errorf("probe %d: got %v, and the next one due early: %t and in time: %t, want %v and after %v",
				i, q.latency, early, due, c.latency, c.next)
		}
	}
	if q.end(now, &writeStep{probe: true, began: now.Add(-time.Second)}); q.latency != ms {
		t.Errorf("got %v after a probe behind the first one, want %v", q.latency, ms)
	}
}
