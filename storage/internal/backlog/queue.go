package backlog

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A commit of a file system's journal waits behind everything in the device's queue, and each change of a file waits for
// that commit. This file therefore hands a backlog to the device in steps, so that the queue takes about queueTime.
//
// Each file has at most two steps in the queue, so the device has work while the next one is being submitted. Files
// share numbers, but never wait for each other.
//
// The speed of a Device is of no use here. It takes seconds to follow a change, knows nothing about merges, and would
// fall without end if short queues made the flushes of a device with a long latency overdue.

const (
	// queueTime is how long a step should take from its start to its end, unless that is less than queueLatencies.
	queueTime      = 100 * time.Millisecond
	queueLatencies = 3

	// The latency is measured with an empty queue, which wastes about two latencies. That happens after probeLatencies,
	// within these limits.
	probeLatencies             = 40
	soonestProbe, longestProbe = time.Second, 10 * time.Second

	// longestRun limits the wait for a writer that stays ahead of its device.
	longestRun = 10 * time.Second

	// maxWords limits the memory for a file to about 3 MiB. That covers 16 GiB, or as many scattered writes. Further
	// pages are written with their neighbours, or by the next flush.
	maxWords  = 1 << 16
	wordBytes = wordPages * pageSize
)

var (
	// firstPortion is for a device whose speed is unknown, and the most for one whose speed has not been tried lately.
	firstPortion = Load{Extents: 32, Bytes: 4 << 20}
	// smallestStep is also the size of a probe. The kernel writes whole folios, which are at most this large on ext4.
	smallestStep = Load{Extents: 1, Bytes: 128 << 10}
)

// Queue is the write-back that a device is working on. The zero value is a device whose speed is unknown.
type Queue struct {
	mu       sync.Mutex
	portion  Load          // what it may hold
	latency  time.Duration // of the smallest step
	probed   time.Time     // when that was confirmed
	measured time.Time     // when the last probe ended
	filled   time.Time     // when the portion last limited a step
	held     Load          // the steps that have started and not ended, without probes
	writers  int           // the files that are being written back, and have more than one step
}

// writeStep is a range of a file that is written back at once.
type writeStep struct {
	Load
	offset, length int64
	full           bool // the next page did not fit
	probe          bool // it measures the latency, provided that ahead is empty

	ahead Load // what the queue held just after its start
	began time.Time
}

func (q *Queue) target() time.Duration { return max(queueTime, queueLatencies*q.latency) }

// isRecent reports whether a measurement still counts.
func (q *Queue) isRecent(then, now time.Time) bool {
	return now.Sub(then) < min(max(probeLatencies*q.latency, soonestProbe), longestProbe)
}

func (q *Queue) addWriters(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writers += n
}

// limit returns the size of a file's next step, which is half of its share of the portion.
func (q *Queue) limit(now time.Time) (size Load, probeDue bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.portion == (Load{}) {
		q.portion = firstPortion
	} else if !q.isRecent(q.filled, now) {
		q.portion = q.portion.atMost(firstPortion)
	}
	return q.portion.times(0.5 / float64(max(q.writers, 1))).atLeast(smallestStep), !q.isRecent(q.probed, now)
}

func (q *Queue) begin(now time.Time, s *writeStep) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !s.probe {
		q.held = q.held.plus(s.Load)
	}
	s.ahead, s.began = q.held, now
}

// end corrects the portion or the latency by the time that a step has taken.
func (q *Queue) end(now time.Time, s *writeStep) {
	q.mu.Lock()
	defer q.mu.Unlock()
	took := now.Sub(s.began)
	if s.probe {
		// Otherwise it has waited for other steps, or behind the same flush as another probe.
		if s.ahead == (Load{}) && !q.isRecent(q.probed, now) && !s.began.Before(q.measured) {
			q.probed = time.Time{}    // A longer latency would make it recent again.
			if took <= q.target()/2 { // A much longer latency has to be seen twice, because it may be a flush or a stall.
				q.probed = now
			}
			q.latency, q.measured = took, now
		}
		return
	}

	q.held = q.held.plus(s.times(-1))
	fits := s.ahead.times(min(q.target().Seconds()/took.Seconds(), 2)) // Pages that were clean take no time.
	switch {
	case took > q.target():
		q.portion = q.portion.times(min(fits.seconds(q.portion), 1)).atLeast(smallestStep)
	case s.full: // A small step may have overtaken the others.
		q.portion = q.portion.atLeast(fits)
	}
	if s.full {
		q.filled = now
	}
}

// File is the part of a file that writes back. It keeps errors for the file's next flush.
type File interface {
	// StartRange starts writing the changed pages of a range.
	StartRange(offset, length int64)
	// AwaitRange returns when the pages of a range that were started have been written.
	AwaitRange(offset, length int64)
}

// Dirty is the pages of a file whose write-back has not started. The zero value is empty.
type Dirty struct {
	running sync.Mutex // held by run

	mu     sync.Mutex // guards what follows; never held during I/O
	pages  pageSet
	words  []uint64 // the keys of pages
	cursor uint64   // the word at which the next step starts, so that the steps sweep over the file
}

// Add records a write, once it is in the page cache.
func (d *Dirty) Add(offset, length uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for end := offset + length; offset < end && len(d.words) < maxWords; {
		word := offset / wordBytes
		if d.pages[word] == 0 {
			d.words = append(d.words, word)
		}
		next := min((word+1)*wordBytes, end)
		d.pages.add(offset, next-offset)
		offset = next
	}
}

// Forget drops all pages, because the file is about to be flushed or closed. It never waits for the device.
func (d *Dirty) Forget() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pages, d.words = nil, nil
}

// exceeds reports whether the pages are more than one step of this size.
func (d *Dirty) exceeds(size Load) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	var total Load
	return slices.ContainsFunc(d.words, func(word uint64) bool {
		pages := d.pages[word]
		starts := pages &^ (pages<<1 | d.pages[word-1]>>(wordPages-1))
		total = total.plus(Load{float64(bits.OnesCount64(starts)), float64(pageSize * bits.OnesCount64(pages))})
		return total.seconds(size) > 1
	})
}

// take removes the next pages, up to a size that holds at least one. It reports whether any are left.
func (d *Dirty) take(size Load) (s writeStep, more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	slices.Sort(d.words)
	first, _ := slices.BinarySearch(d.words, d.cursor)
	if first == len(d.words) {
		first = 0
	}
	if s, more = d.takeFrom(first, size); s.full {
		d.cursor = d.words[first]
	} else {
		d.cursor = 0
	}
	return s, more
}

// takeProbe is like take, at a random place. The next pages may have been written with the folio of the last step.
func (d *Dirty) takeProbe() (s writeStep, more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	slices.Sort(d.words)
	s, more = d.takeFrom(rand.N(max(len(d.words), 1)), smallestStep)
	s.probe = true
	return s, more
}

// takeFrom starts at an index of the sorted words.
func (d *Dirty) takeFrom(first int, size Load) (s writeStep, more bool) {
	next := first
	for ; next < len(d.words); next++ {
		word := d.words[next]
		if d.pages[word] = s.extend(word, d.pages[word], size); d.pages[word] != 0 {
			s.full = true
			break
		}
		delete(d.pages, word)
	}
	d.words = slices.Delete(d.words, first, next)
	return s, len(d.words) > 0
}

// extend adds the pages of a word to the step, and returns those that do not fit into size.
func (s *writeStep) extend(word, pages uint64, size Load) uint64 {
	for ; pages != 0; pages &= pages - 1 {
		at := int64(word*wordPages+uint64(bits.TrailingZeros64(pages))) * pageSize
		with := s.plus(Load{Bytes: pageSize})
		if s.length == 0 {
			s.offset = at
		}
		if s.length == 0 || at != s.offset+s.length {
			with.Extents++
		}
		if with.seconds(size) > 1 {
			break
		}
		s.Load, s.length = with, at+pageSize-s.offset
	}
	return pages
}

// WriteBack writes the pages to the device of q, including those that are added meanwhile. It starts no step after
// longestRun, and then reports that some are left.
func (d *Dirty) WriteBack(q *Queue, f File) (left bool) {
	return d.run(q, f, time.Now().Add(longestRun))
}

// PrepareFlush is like WriteBack, but returns as soon as a flush would add only one step to the queue. The flush of a
// quiet file thus waits for nothing here.
func (d *Dirty) PrepareFlush(q *Queue, f File) {
	for end := time.Now().Add(longestRun); time.Now().Before(end); d.run(q, f, end) {
		if size, _ := q.limit(time.Now()); !d.exceeds(size) {
			return
		}
	}
}

func (d *Dirty) run(q *Queue, f File, end time.Time) (more bool) {
	d.running.Lock()
	defer d.running.Unlock()
	var last writeStep // It is in the queue, unless it is empty.
	finish := func() {
		if last.length > 0 {
			f.AwaitRange(last.offset, last.length)
			q.end(time.Now(), &last)
		}
		last = writeStep{}
	}
	busy := false // The file counts as a writer.
	defer func() {
		if finish(); busy {
			q.addWriters(-1)
		}
	}()

	for more = true; more && time.Now().Before(end); {
		var s writeStep
		switch size, probeDue := q.limit(time.Now()); {
		case !probeDue:
			s, more = d.take(size)
		case last.length == 0: // Otherwise the queue has to drain first.
			s, more = d.takeProbe()
		}
		if s.full && !busy {
			busy = true
			q.addWriters(1)
		}
		if s.length > 0 {
			q.begin(time.Now(), &s)
			f.StartRange(s.offset, s.length)
		}
		finish()
		last = s
	}
	return more
}
