package wire

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"
)

// simulatedStream sends frames in simulated time. Its rates are in MB/s.
type simulatedStream struct {
	compressor, link float64
	source           float64 // a limit before compression
	ratio            float64 // the compressed size

	choice compressionChoice
	now    time.Time
	noise  *rand.Rand
}

// send returns the throughput during some seconds, and the share of frames that were compressed.
func (s *simulatedStream) send(seconds int) (rate, compressedShare float64) {
	const size = 64_000
	at := func(rate float64) time.Duration { return time.Duration(size * 1000 / rate) }
	var frames, compressed float64
	for end := s.now.Add(time.Duration(seconds) * time.Second); s.now.Before(end); frames++ {
		took := max(at(s.source), at(s.link))
		if s.choice.next(s.now, size) {
			compressed++
			s.choice.spent(at(s.compressor))
			took = max(at(s.source), at(s.link/s.ratio), at(s.compressor))
		}
		s.now = s.now.Add(time.Duration(float64(took) * (0.5 + s.noise.Float64())))
	}
	return frames * size / 1e6 / float64(seconds), compressed / frames
}

func newStream(link, source float64) *simulatedStream {
	return &simulatedStream{
		compressor: 500, link: link, source: source, ratio: 0.4, now: time.Unix(1, 0), noise: rand.New(rand.NewPCG(1, 2)),
	}
}

func TestStreamUsesTheFasterWay(t *testing.T) {
	for name, test := range map[string]struct {
		link, source                       float64
		rate, minCompressed, maxCompressed float64
	}{
		"a fast link":          {1200, 9000, 1200, 0, 0.03},
		"1 Gbit/s":             {120, 9000, 300, 0.97, 1},
		"100 Mbit/s":           {12, 9000, 30, 1, 1},
		"a low limit":          {1200, 80, 80, 1, 1},
		"a limit within reach": {1200, 400, 400, 0.95, 1},
		"a limit beyond reach": {1200, 700, 700, 0, 0.05},
	} {
		rate, compressed := newStream(test.link, test.source).send(20)
		if rate < 0.97*test.rate || compressed < test.minCompressed || compressed > test.maxCompressed {
			t.Errorf("%s: got %.0f MB/s with %.3f compressed, want %+v", name, rate, compressed, test)
		}
	}
}

func TestStreamFollowsItsLink(t *testing.T) {
	s := newStream(1200, 9000)
	s.send(20)
	s.link = 200
	if rate, _ := s.send(3); rate < 400 {
		t.Errorf("got %.0f MB/s just after the link has slowed down, want nearly the compressor's 500", rate)
	}
	s.send(20)
	s.link = 1200
	s.send(7)
	if rate, _ := s.send(3); rate < 1100 {
		t.Errorf("got %.0f MB/s after the link has recovered, want nearly its 1200", rate)
	}
	s.source = 5
	s.send(1)
	if _, compressed := s.send(20); compressed < 1 {
		t.Errorf("got %.3f of a trickle compressed, want all", compressed)
	}
}

func TestOnlyCheckpointsIgnoreTheChoice(t *testing.T) {
	for _, plain := range []bool{false, true} {
		for epoch := range uint64(2) {
			var pages Pages
			pages.Add(0, 0, bytes.Repeat([]byte("page"), PageSize/4))
			e := pageEncoder{compressor: compressor{enabled: true}}
			e.choice.plain, e.choice.began = plain, time.Now().Add(time.Hour)
			got, _, err := readFrame(bytes.NewReader(bytes.Join(e.frames(pages.rest(), epoch), nil)), new([]byte))
			if err != nil || (got == TypePages) != (plain && epoch == 0) {
				t.Errorf("got type %d and error %v in epoch %d, with plain = %t", got, err, epoch, plain)
			}
		}
	}
}

func TestCompressorThatIsMostlyIdleIsNeverQuestioned(t *testing.T) {
	c := compressionChoice{bytes: 1e9, busy: time.Second}
	for window := range 4 * maxHold {
		if c.endWindow(1e6); c.plain || c.trial {
			t.Fatalf("got a trial without compression in window %d", window)
		}
	}
}

func TestEachWindowDecidesAboutTheNext(t *testing.T) {
	type state struct {
		plain, trial bool
		hold, left   int
	}
	for name, test := range map[string]struct {
		before      state
		rate, other float64 // of this window, and of the other way; the compressor handles 1000
		want        state
	}{
		"a plain trial wins":        {state{true, true, 8, 0}, 900, 500, state{true, false, minHold, minHold}},
		"a plain trial loses":       {state{true, true, 8, 0}, 520, 500, state{false, false, 32, 32}},
		"a compressed trial wins":   {state{false, true, 8, 0}, 500, 400, state{false, false, minHold, minHold}},
		"a compressed trial loses":  {state{false, true, 32, 0}, 500, 900, state{true, false, maxHold, maxHold}},
		"plain stays faster":        {state{true, false, 8, 5}, 900, 500, state{true, false, 8, 4}},
		"plain is due for a trial":  {state{true, false, 8, 1}, 900, 500, state{false, true, 8, 0}},
		"plain is no longer faster": {state{true, false, 8, 5}, 520, 500, state{false, true, 8, 5}},
		"plain becomes a trickle":   {state{true, false, 8, 5}, 200, 100, state{false, true, 8, 5}},
		"compression stays faster":  {state{false, false, 8, 5}, 500, 400, state{false, false, 8, 4}},
		"compression is slower":     {state{false, false, 8, 5}, 500, 900, state{false, false, 8, 4}},
	} {
		c := compressionChoice{
			plain: test.before.plain, trial: test.before.trial, hold: test.before.hold, left: test.before.left,
			bytes: 1000, busy: time.Second, plainRate: test.other, compressedRate: test.other, compressorRate: 1000,
		}
		c.endWindow(test.rate)
		if got := (state{c.plain, c.trial, c.hold, c.left}); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}

func TestFirstCopySendsEachSlabOnceAndTimesItsCompression(t *testing.T) {
	for _, plain := range []bool{false, true} {
		var pages Pages
		pages.Add(0, 0, bytes.Repeat([]byte("page"), PageSize/4))
		e := pageEncoder{compressor: compressor{enabled: true}}
		e.choice.plain, e.choice.began, e.choice.busy = plain, time.Now().Add(time.Hour), time.Second
		sent := bytes.NewReader(bytes.Join(e.frames(pages.rest(), 0), nil))
		if _, _, err := readFrame(sent, new([]byte)); err != nil || sent.Len() > 0 {
			t.Errorf("plain = %t: got %v and %d bytes after the first frame, want none", plain, err, sent.Len())
		}
		if timed := e.choice.busy > time.Second; timed == plain {
			t.Errorf("plain = %t: got %v more in the compressor", plain, e.choice.busy-time.Second)
		}
	}
}
