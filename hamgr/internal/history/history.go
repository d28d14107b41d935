// Package history keeps what a host measures of its guests for an hour, and puts together what several hosts have. It has no goroutines of
// its own.
package history

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// Step is the time between two samples. All hosts begin one when their clocks show a multiple of it.
	Step = 10 * time.Second
	// steps are an hour.
	steps = 360
)

// Sample is what was measured of a guest in a step.
type Sample struct {
	Output float32 // ms
	Stood  float32 // percent
	Rate   float32 // bytes a second
}

// and is the sample of two guests together, or of one that two hosts have had.
func (a Sample) and(b Sample) Sample {
	return Sample{max(a.Output, b.Output), max(a.Stood, b.Stood), a.Rate + b.Rate}
}

// samples are those of a guest, by the number of their step since 1970.
type samples map[int32]Sample

func number(t time.Time) int32 { return int32(t.Unix() / int64(Step/time.Second)) }

// Hour has the samples of a host's guests. The zero value is ready. A guest takes some 10 KB.
type Hour struct {
	mu     sync.Mutex // guards guests
	guests map[string]samples
}

// after the end of a step it is measured: a timer may fire a little early.
const after = 100 * time.Millisecond

// Follow has f measure at the end of each step, until ctx ends.
func (h *Hour) Follow(ctx context.Context, f func() map[string]Sample) {
	for {
		ends := time.Now().Truncate(Step).Add(Step)
		if wait.For(ctx, time.Until(ends)+after) != nil {
			return
		}
		h.Note(ends, f())
	}
}

// Note keeps the samples of the step that has ended at a time, and forgets what is older than an hour.
func (h *Hour) Note(end time.Time, measured map[string]Sample) {
	now := number(end)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.guests == nil {
		h.guests = map[string]samples{}
	}
	for name, s := range measured {
		if h.guests[name] == nil {
			h.guests[name] = samples{}
		}
		h.guests[name][now] = s
	}
	maps.DeleteFunc(h.guests, func(_ string, s samples) bool {
		maps.DeleteFunc(s, func(step int32, _ Sample) bool { return step <= now-steps })
		return len(s) == 0
	})
}

// Of is the hour before a time, of one guest, or of all together if the name is empty.
func (h *Hour) Of(name string, end time.Time) apiv1.History {
	all := samples{}
	h.mu.Lock()
	defer h.mu.Unlock()
	for guest, s := range h.guests {
		if guest == name || name == "" {
			all.add(s)
		}
	}
	return all.before(end)
}

// Merge is the hour before a time, by what several hosts have.
func Merge(end time.Time, hosts []apiv1.History) apiv1.History {
	all := samples{}
	for _, h := range hosts {
		one, first := samples{}, number(h.End)-int32(len(h.Output))+1
		for i := range min(len(h.Output), len(h.Stood), len(h.Rate)) {
			if h.Output[i] != nil && h.Stood[i] != nil && h.Rate[i] != nil {
				one[first+int32(i)] = Sample{float32(*h.Output[i]), float32(*h.Stood[i]), float32(*h.Rate[i])}
			}
		}
		all.add(one)
	}
	return all.before(end)
}

func (s samples) add(more samples) {
	for step, x := range more {
		s[step] = x.and(s[step])
	}
}

// before is the hour before a time. The clocks of other hosts may be ahead.
func (s samples) before(end time.Time) apiv1.History {
	last := number(end)
	h := apiv1.History{End: time.Unix(int64(last)*int64(Step/time.Second), 0).UTC(), Step: int(Step / time.Second),
		Output: make([]*float64, steps), Stood: make([]*float64, steps), Rate: make([]*float64, steps)}
	for i := range h.Output {
		if x, known := s[last-steps+1+int32(i)]; known {
			h.Output[i], h.Stood[i], h.Rate[i] = rounded(x.Output), rounded(x.Stood), rounded(x.Rate)
		}
	}
	return h
}

// rounded has two digits after the point: more only make the answer longer.
func rounded(x float32) *float64 {
	r := math.Round(100*float64(x)) / 100
	return &r
}
