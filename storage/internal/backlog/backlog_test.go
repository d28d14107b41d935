package backlog

import (
	"math/rand/v2"
	"testing"
	"time"
)

const step = time.Millisecond

// disk is a simulated device. It writes in the order of arrival, as soon as the page cache has the data.
type disk struct {
	speed   Load
	latency time.Duration // of a flush
	busy    time.Time     // until when it has work
}

var (
	hardDisk = disk{speed: Load{250, 150e6}, latency: 10 * time.Millisecond}
	san      = disk{speed: Load{6400, 1e9}, latency: 15 * time.Millisecond}
	flash    = disk{speed: Load{200_000, 3e9}, latency: time.Millisecond}
)

// guest writes at a rate while it has credit.
type guest struct {
	rate       float64 // writes per second
	size       uint64
	sequential bool

	account  *Account
	due      float64
	next     uint64
	flushed  time.Time // when the running flush ends; zero if there is none
	written  int
	flushes  int
	waited   time.Duration
	gap, max time.Duration // the present and the longest time without a write
}

// site is some guests on one disk.
type site struct {
	disk
	device  *Device
	guests  []*guest
	now     time.Time
	random  *rand.Rand
	longest time.Duration // the largest backlog in the last run
}

func newSite(d disk, guests ...*guest) *site {
	s := &site{disk: d, device: NewDevice(), guests: guests, now: time.Unix(1, 0), random: rand.New(rand.NewPCG(1, 2))}
	for _, g := range guests {
		g.account = s.device.Open()
	}
	return s
}

// run resets the measurements, and simulates a time.
func (s *site) run(d time.Duration) {
	s.longest = 0
	for _, g := range s.guests {
		g.written, g.flushes, g.waited, g.max = 0, 0, 0, 0
	}
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(step) {
		if s.busy.Before(s.now) {
			s.busy = s.now
		}
		for _, g := range s.guests {
			s.advance(g)
		}
		s.longest = max(s.longest, s.busy.Sub(s.now))
	}
}

func (s *site) advance(g *guest) {
	if !g.flushed.IsZero() && !s.now.Before(g.flushed) {
		g.account.EndFlush(s.now)
		g.flushed = time.Time{}
	}
	if g.account.BeginFlush(s.now) {
		g.flushed, g.flushes = s.busy.Add(s.latency), g.flushes+1
	}

	g.due = min(g.due+g.rate*step.Seconds(), 1+g.rate*step.Seconds())
	credit, _ := g.account.Credit(s.now)
	for ; g.due >= 1 && credit.Writes > 0 && credit.Bytes > 0; g.due-- {
		work := Load{Bytes: float64(g.size)}
		if g.next += g.size; !g.sequential {
			g.next, work.Extents = s.random.Uint64N(1<<20)<<21, 1
		}
		g.account.Write(s.now, g.next, g.size, false)
		s.busy = s.busy.Add(time.Duration(work.seconds(s.speed) * 1e9))
		credit, g.written, g.gap = Credit{credit.Writes - 1, credit.Bytes - int64(g.size)}, g.written+1, 0
	}
	if g.due >= 1 {
		g.waited, g.gap = g.waited+step, g.gap+step
		g.max = max(g.max, g.gap)
	}
}

func (s *site) wantShortBacklog(t *testing.T) {
	t.Helper()
	if s.longest > 3*Limit {
		t.Errorf("got a backlog of %v, want at most %v", s.longest, 3*Limit)
	}
}

func TestFastGuestIsSlowedToItsDevice(t *testing.T) {
	for name, c := range map[string]struct {
		disk  disk
		guest guest
		want  float64 // writes per second
	}{
		"pages on a hard disk":      {hardDisk, guest{rate: 25_000, size: 4096}, 250},
		"a stream on a hard disk":   {hardDisk, guest{rate: 1000, size: 1 << 20, sequential: true}, 143},
		"pages during a RAID check": {disk{speed: Load{20, 20e6}}, guest{rate: 100, size: 4096}, 20},
		"pages on a SAN":            {san, guest{rate: 25_000, size: 4096}, 6400},
		"a log of pages on a disk":  {hardDisk, guest{rate: 25_000, size: 4096, sequential: true}, 25_000},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(c.disk, &c.guest)
			if c.want < firstSpeed.Extents { // Its first window is too large.
				s.run(10 * time.Second)
			}
			s.run(time.Minute)
			s.wantShortBacklog(t)
			if got := float64(c.guest.written) / 60; got < 0.9*c.want || got > 1.1*c.want {
				t.Errorf("got %.0f writes a second, want about %.0f", got, c.want)
			}
			if c.guest.max > max(100*time.Millisecond, time.Duration(5e9/c.want)) {
				t.Errorf("the guest stood still for %v", c.guest.max)
			}
		})
	}
}

func TestDeviceThatKeepsUpCostsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		disk    disk
		rate    float64
		flushes int // at most, in a minute
	}{
		"nearly idle": {hardDisk, 1, 2},
		"hard disk":   {hardDisk, 200, 100},
		"SAN":         {san, 5000, 110},
		"flash":       {flash, 50_000, 100},
	} {
		t.Run(name, func(t *testing.T) {
			g := &guest{rate: c.rate, size: 4096}
			s := newSite(c.disk, g)
			s.run(time.Minute)
			if g.waited > 10*time.Millisecond || g.flushes == 0 || g.flushes > c.flushes {
				t.Errorf("got %v of waiting and %d flushes, want none and 1 to %d", g.waited, g.flushes, c.flushes)
			}
		})
	}
}

func TestBurstWithinTheLimitIsNotSlowed(t *testing.T) {
	g := &guest{rate: 6000, size: 4096}
	s := newSite(san, g)
	s.run(5 * time.Second)
	g.rate = 0
	s.run(time.Minute)
	if !g.account.Idle() {
		t.Error("got an account that is still active after a minute without writes")
	}

	g.rate = 50_000 // The device needs 1.5 s for this burst.
	if s.run(190 * time.Millisecond); g.waited > 0 {
		t.Errorf("the burst waited for %v", g.waited)
	}
}

func TestOnlyTheHeavyWritersAreSlowed(t *testing.T) {
	heavy := []*guest{{rate: 25_000, size: 4096}, {rate: 1000, size: 4096}}
	light := []*guest{{rate: 10, size: 4096}, {rate: 10, size: 4096}, {rate: 1, size: 1 << 20, sequential: true}}
	s := newSite(hardDisk, append(heavy, light...)...)
	s.run(2 * time.Minute)
	s.wantShortBacklog(t)
	for _, g := range light {
		if g.waited > 0 {
			t.Errorf("a guest with %g writes a second waited for %v", g.rate, g.waited)
		}
	}
	if a, b := heavy[0].written, heavy[1].written; 2*a > 3*b || 2*b > 3*a || a+b < 120*200 {
		t.Errorf("got %d and %d writes from the heavy writers, want them to share the device", a, b)
	}
}

func TestGuestBelowItsShareKeepsItsSpeed(t *testing.T) {
	for _, d := range []disk{hardDisk, san} {
		modest := &guest{rate: d.speed.Extents / 3, size: 4096}
		s := newSite(d, &guest{rate: 25_000, size: 4096}, modest)
		s.run(time.Minute)
		if want := 60 * modest.rate; float64(modest.written) < 0.95*want {
			t.Errorf("got %d of %.0f writes beside a heavy writer", modest.written, want)
		}
	}
}

func TestManyHeavyWritersShareOneLimit(t *testing.T) {
	var guests []*guest
	for range 20 {
		guests = append(guests, &guest{rate: 5000, size: 4096})
	}
	s := newSite(san, guests...)
	s.run(30 * time.Second)
	s.wantShortBacklog(t)
	for _, g := range guests {
		if want := 30 * 6400 / 20; g.written < want*2/3 {
			t.Errorf("got %d writes, want about %d", g.written, want)
		}
	}
}

func TestManyDisksShareAHardDisk(t *testing.T) {
	for _, c := range []struct{ disks, iops int }{{20, 250}, {10, 120}} {
		var guests []*guest
		for range c.disks {
			guests = append(guests, &guest{rate: 100, size: 4096})
		}
		s := newSite(disk{speed: Load{float64(c.iops), 150e6}, latency: 10 * time.Millisecond}, guests...)
		if s.run(20 * time.Second); s.longest > 4*Limit {
			t.Errorf("%+v: got a backlog of %v, want at most %v", c, s.longest, 4*Limit)
		}
		written := 0
		for _, g := range guests {
			written += g.written
		}
		if written < 20*c.iops*8/10 {
			t.Errorf("%+v: got %d writes, want a busy device", c, written)
		}
	}
}

// What a stream or a discard has proved says nothing about random writes.
func TestSpeedOfOnePatternDoesNotCountForAnother(t *testing.T) {
	g := &guest{rate: 25_000, size: 4096, sequential: true}
	s := newSite(hardDisk, g)
	s.run(10 * time.Second)
	for range 100 {
		for range 1000 {
			g.account.Write(s.now, 0, 0, true)
		}
		s.run(20 * time.Millisecond)
	}

	g.sequential = false
	s.run(30 * time.Second)
	s.wantShortBacklog(t)
}

func TestDeviceThatBecomesSlowIsNoticed(t *testing.T) {
	g := &guest{rate: 1000, size: 4096}
	s := newSite(flash, g)
	g.rate = 100_000
	s.run(time.Second)
	g.rate = 1000
	s.run(5 * time.Second)

	s.speed = hardDisk.speed
	if s.run(30 * time.Second); s.longest > 15*time.Second {
		t.Errorf("got a backlog of %v just after the change", s.longest)
	}
	s.run(30 * time.Second)
	s.wantShortBacklog(t)

	s.speed = flash.speed
	s.run(5 * time.Second)
	if s.run(5 * time.Second); g.waited > 0 {
		t.Errorf("the guest still waited for %v after the device had recovered", g.waited)
	}
}

func TestStallSaysNothingAboutTheSpeed(t *testing.T) {
	g := &guest{rate: 5000, size: 4096}
	s := newSite(san, g)
	s.run(5 * time.Second)
	for g.flushed.IsZero() {
		s.run(step)
	}
	before := s.device.speed

	s.now = s.now.Add(time.Minute)
	if took := g.account.Flushing(s.now); took < time.Minute || s.device.window(s.now).Extents > before.Extents/50 {
		t.Errorf("got a flush of %v and a window of %v during a stall that nobody has noticed", took, s.device.window(s.now))
	}
	g.account.Excuse(s.now)
	g.account.EndFlush(s.now)
	if took := g.account.Flushing(s.now); took > 0 || s.device.speed != before {
		t.Errorf("got a speed of %v after the stall, want %v", s.device.speed, before)
	}
}

// A flush can be slow whatever its size, such as behind the journal of another program. Fewer writes do not shorten it.
func TestSlowFlushOfAFastDeviceDoesNotThrottle(t *testing.T) {
	for _, latency := range []time.Duration{800 * time.Millisecond, 1500 * time.Millisecond, 2500 * time.Millisecond} {
		for _, before := range []time.Duration{0, 10 * time.Second} {
			g := &guest{rate: 2000, size: 4096}
			s := newSite(flash, g)
			s.run(before)
			s.latency = latency
			s.run(time.Minute)
			if s.run(2 * time.Minute); g.written < 120*1500 {
				t.Errorf("%v after %v: got %d writes a second, want most of 2000", latency, before, g.written/120)
			}
		}
	}
}

// A RAID controller takes writes at the speed of its cache until that is full. The device then needs long for the
// window that it had, but only the heavy writer waits, and the backlog becomes short again. Until its flush is
// overdue, the guest cannot be told from one on a fast device, so two seconds of its writes take 30 s there.
// docs/reference/outage-limits.md has this example.
func TestBacklogShrinksAfterAWriteCacheHasFilled(t *testing.T) {
	heavy, light := &guest{rate: 15_000, size: 4096}, &guest{rate: 100, size: 4096}
	s := newSite(disk{speed: Load{50_000, 2e9}, latency: 5 * time.Millisecond}, heavy, light)
	s.run(10 * time.Second)
	s.speed = Load{1000, 600e6}
	if s.run(time.Minute); s.longest > 35*Limit || light.written < 60*90 {
		t.Errorf("got a backlog of %v, and %d of the neighbour's 6000 writes", s.longest, light.written)
	}
	s.run(10 * time.Second)
	s.wantShortBacklog(t)
}

func TestCopyLeavesHalfOfTheBacklogToTheGuests(t *testing.T) {
	d := NewDevice()
	a, other, now := d.Open(), d.Open(), time.Unix(1, 0)
	whole, half := Credit{100, 64 << 20}, Credit{50, 32 << 20}
	if guest, bulk := a.Credit(now); guest != whole || bulk != half {
		t.Errorf("got %+v and %+v for an idle device", guest, bulk)
	}
	if !a.Write(now, 0, 32<<20, false) || a.Write(now, 0, 0, true) {
		t.Error("only the first write should be news")
	}
	if guest, bulk := a.Credit(now); guest != half || bulk != (Credit{}) {
		t.Errorf("got %+v and %+v with half a backlog", guest, bulk)
	}

	a.Close()
	if got, _ := other.Credit(now); got != whole {
		t.Errorf("got %+v after the other account was closed", got)
	}
}

func TestOverdraftIsNotForgiven(t *testing.T) {
	a, now := NewDevice().Open(), time.Unix(1, 0)
	scatter(a, now, 400)
	for _, after := range []time.Duration{0, time.Hour} {
		if got, _ := a.Credit(now.Add(after)); got.Writes != -300 {
			t.Errorf("got a credit of %v writes after %v, want -300", got.Writes, after)
		}
	}
}

func TestLogEarnsSeveralWritesForAnExtent(t *testing.T) {
	a, now := NewDevice().Open(), time.Unix(1, 0)
	for i := range uint64(150) {
		a.Write(now, 1<<30+i*pageSize, pageSize, false)
	}
	if got, _ := a.Credit(now); got.Writes != 10*99 {
		t.Errorf("got a credit of %v writes for a log, want %d", got.Writes, 10*99)
	}
	scatter(a, now, 89)
	if got, _ := a.Credit(now); got.Writes != 11 {
		t.Errorf("got a credit of %v writes after scattered ones, want 11", got.Writes)
	}
}

func TestWindowHasACeilingInBytes(t *testing.T) {
	d := NewDevice()
	d.speed.Bytes = 100 * maxBytes
	if got, _ := d.Open().Credit(time.Unix(1, 0)); got.Bytes != maxBytes {
		t.Errorf("got a credit of %d bytes, want %d", got.Bytes, maxBytes)
	}
}

func TestPageSetCountsWhatAFlushWrites(t *testing.T) {
	var s pageSet
	for _, c := range []struct {
		name           string
		offset, length uint64
		want           Load
	}{
		{"a sector", 8192 + 512, 512, Load{1, 4096}},
		{"the same page", 8192, 512, Load{}},
		{"the next page", 12288, 4096, Load{0, 4096}},
		{"the page before", 4096, 4096, Load{0, 4096}},
		{"one page apart", 20480, 4096, Load{1, 4096}},
		{"a misaligned range across words", 1<<20 - 512, 1 << 20, Load{1, 1<<20 + 4096}},
		{"a range around it", 1<<20 - 16384, 2 << 20, Load{0, 1<<20 - 4096}},
	} {
		if got := s.add(c.offset, c.length); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func fastDevice() *Device {
	d := NewDevice()
	d.speed = Load{Extents: 10_000, Bytes: 1 << 30}
	return d
}

// scatter writes to so many pages, none of which are adjacent.
func scatter(a *Account, now time.Time, pages uint64) {
	for i := range pages {
		a.Write(now, i*2*pageSize, pageSize, false)
	}
}

func beginFlush(t *testing.T, a *Account, now time.Time) {
	t.Helper()
	if !a.BeginFlush(now) {
		t.Fatal("no flush is due")
	}
}

func TestWhenAFlushIsDue(t *testing.T) {
	for _, c := range []struct {
		pages uint64
		age   time.Duration
		want  bool
	}{
		{0, idleAge, false}, {1, idleAge - 1, false}, {1, idleAge, true},
		{31, Limit, false}, {32, Limit - 1, false}, {32, Limit, true},
		{3000, 0, false}, {3500, 0, true},
	} {
		a, now := fastDevice().Open(), time.Unix(1, 0)
		scatter(a, now, c.pages)
		if got := a.BeginFlush(now.Add(c.age)); got != c.want {
			t.Errorf("got due = %t for %d pages after %v, want %t", got, c.pages, c.age, c.want)
		}
	}
}

func TestOnlyAnOverdueFlushLowersTheSpeed(t *testing.T) {
	for took, want := range map[time.Duration]float64{Limit: 10_000, 4 * Limit: 1250} {
		d, now := fastDevice(), time.Unix(1, 0)
		a := d.Open()
		scatter(a, now, 5000)
		beginFlush(t, a, now.Add(Limit))
		if a.EndFlush(now.Add(Limit + took)); d.speed.Extents != want {
			t.Errorf("got a speed of %v after a flush of %v, want %v", d.speed.Extents, took, want)
		}
	}
}

func TestConcurrentFlushesProveTheirTotalSpeed(t *testing.T) {
	d := NewDevice()
	accounts, now := []*Account{d.Open(), d.Open()}, time.Unix(1, 0)
	for _, a := range accounts {
		scatter(a, now, 1000)
		beginFlush(t, a, now)
	}
	accounts[1].EndFlush(now.Add(time.Second))
	accounts[0].EndFlush(now.Add(time.Second)) // All of the writes were made since its first one.
	if d.speed.Extents != 2000 {
		t.Errorf("got a speed of %v, want 2000", d.speed.Extents)
	}
}

func TestHolesProveNoSpeed(t *testing.T) {
	d := NewDevice()
	a, now := d.Open(), time.Unix(1, 0)
	for i := range 1000 {
		if first := a.Write(now, 0, 0, true); first != (i == 0) {
			t.Fatalf("got first = %t for hole %d", first, i)
		}
	}
	beginFlush(t, a, now)
	if a.EndFlush(now.Add(time.Second)); d.speed != firstSpeed {
		t.Errorf("got a speed of %v, want %v", d.speed, firstSpeed)
	}
}

func TestAccountKeepsItsShareAfterAFlush(t *testing.T) {
	d := NewDevice()
	a, other, now := d.Open(), d.Open(), time.Unix(1, 0)
	wantOther := func(when string, want int64) {
		t.Helper()
		if got, _ := other.Credit(now); got.Writes != want {
			t.Errorf("%s: got a credit of %v, want %v", when, got.Writes, want)
		}
	}
	scatter(a, now, 25)
	wantOther("beside a light writer", 75)
	scatter(a, now, 75)
	wantOther("beside a heavy one", 50)

	beginFlush(t, a, now)
	scatter(a, now, 1)
	now = now.Add(Limit)
	a.EndFlush(now)
	wantOther("after its flush", 50)
}

func TestClosedAccountHasNothingToFlush(t *testing.T) {
	a, now := NewDevice().Open(), time.Unix(1, 0)
	scatter(a, now, 1000)
	a.Close()
	a.Excuse(now)
	if !a.Idle() || a.BeginFlush(now) {
		t.Error("the writes have outlasted their account")
	}
}
