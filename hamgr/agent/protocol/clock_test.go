package protocol

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// guest is one that stands still for a time at each checkpoint, by a clock of its own.
type guest struct {
	*Clock
	now    time.Time
	paused time.Duration
}

func newGuest(pause time.Duration) *guest {
	g := &guest{&Clock{Epoch: 25 * time.Millisecond, Most: 250 * time.Millisecond, Budget: 0.1}, time.Unix(1000, 0), pause}
	g.Start(g.now)
	return g
}

// run has the guest run one epoch, in which it sends something after a time, if at all. It returns how long that has waited.
func (g *guest) run(sends time.Duration) (waited time.Duration) {
	at := g.began.Add(sends)
	if sends >= 0 && !at.After(g.end) {
		g.Output(at)
		waited = g.end.Sub(at)
	}
	g.now = g.end.Add(g.paused)
	g.Next(g.now, g.paused)
	return waited
}

const never = -time.Second

// TestQuietGuest: a guest that sends nothing has few checkpoints, and its next answer leaves at once.
func TestQuietGuest(t *testing.T) {
	g := newGuest(3 * time.Millisecond)
	for range 10 {
		g.run(never)
	}
	if length := g.end.Sub(g.began); length != g.Most {
		t.Errorf("an epoch of a quiet guest lasts %v", length)
	}
	for i := range 20 {
		if waited := g.run(40 * time.Millisecond); waited != 0 {
			t.Errorf("answer %d waits %v", i, waited)
		}
	}
}

// TestBusyGuest: a guest that sends all the time stands still no more than its budget allows, unless its output would wait for too long.
func TestBusyGuest(t *testing.T) {
	for pause, most := range map[time.Duration]float64{time.Millisecond: 0.1, 5 * time.Millisecond: 0.1, 10 * time.Millisecond: 0.1, 40 * time.Millisecond: 0.3} {
		g := newGuest(pause)
		began, stood := g.now, time.Duration(0)
		for range 1000 {
			if waited := g.run(0); waited > core.LongWait*g.Epoch {
				t.Fatalf("output waits %v", waited)
			}
			stood += pause
		}
		if share := float64(stood) / float64(g.now.Sub(began)); share > most+0.01 {
			t.Errorf("with pauses of %v it stands still for %.0f %% of its time", pause, 100*share)
		}
	}
}

// TestIdleGuest: a guest that has nothing to do but to wait for an answer to what it sends has its checkpoint at once, as often as it likes,
// and when it has work again, its budget is what it was.
func TestIdleGuest(t *testing.T) {
	g := newGuest(9 * time.Millisecond)
	g.run(never)
	saved := g.saved
	for range 1000 {
		g.now = g.began.Add(time.Millisecond)
		g.Output(g.now)
		g.Idle = true
		g.now = g.now.Add(g.paused)
		g.Next(g.now, g.paused)
	}
	if g.Idle = false; g.saved < saved {
		t.Errorf("it had saved %v, and has %v", saved, g.saved)
	}
}

// TestBurst: a guest that was quiet for a while answers a burst without delay.
func TestBurst(t *testing.T) {
	g := newGuest(3 * time.Millisecond)
	for range 10 {
		g.run(never)
	}
	prompt := 0
	for g.run(time.Millisecond) == 0 {
		prompt++
	}
	if prompt < 10 {
		t.Errorf("%d answers left at once", prompt)
	}
}

// TestExpensiveEpochs: a guest that changes so much in a long epoch that its checkpoint stops it for long has shorter ones.
func TestExpensiveEpochs(t *testing.T) {
	g := newGuest(0)
	longest := time.Duration(0)
	for i := range 50 {
		length := g.end.Sub(g.began)
		g.paused = 3*time.Millisecond + length/4
		if g.run(never); i > 10 {
			longest = max(longest, g.paused)
		}
	}
	if longest > 40*time.Millisecond {
		t.Errorf("it stands still for %v", longest)
	}
}

// TestQuietGuestOnBusyHost checks that slow checkpoints of few pages do not shorten the epochs, which would overload
// the host further.
func TestQuietGuestOnBusyHost(t *testing.T) {
	g := newGuest(3 * time.Millisecond)
	g.Small = true
	for range 10 {
		g.run(never)
	}
	g.paused = 60 * time.Millisecond
	for range 10 {
		g.run(never)
	}
	if got := g.end.Sub(g.began); got != g.Most {
		t.Errorf("got an epoch of %v, want %v", got, g.Most)
	}
}

// TestFixedEpochs: without a budget nothing but the time counts.
func TestFixedEpochs(t *testing.T) {
	g := newGuest(3 * time.Millisecond)
	g.Budget = 0
	began := g.now
	for range 100 {
		g.run(never)
	}
	if took := g.end.Sub(began); took != 101*g.Epoch {
		t.Errorf("101 epochs of %v take %v", g.Epoch, took)
	}
}

// TestEarlyEnds: an epoch that ends early, as the guest writes much to its disks, does not make a later one longer.
func TestEarlyEnds(t *testing.T) {
	g := newGuest(3 * time.Millisecond)
	for _, g.Budget = range []float64{0, 0.1} {
		for range 100 {
			g.now = g.began.Add(time.Millisecond)
			g.Next(g.now, g.paused)
		}
		if length := g.due.Sub(g.now); length > core.LongWait*g.Epoch {
			t.Errorf("with a budget of %v, output may wait %v", g.Budget, length)
		}
	}
}

// TestNextEnd: the time that a checkpoint takes does not add up, and a late end is not made up for.
func TestNextEnd(t *testing.T) {
	const epoch = 25 * time.Millisecond
	start := time.Unix(1000, 0)
	at := start.Add(epoch)
	for range 100 {
		at = nextEnd(at, at.Add(2*time.Millisecond), epoch)
	}
	if want := start.Add(101 * epoch); !at.Equal(want) {
		t.Errorf("the hundredth is due at %v, want %v", at.Sub(start), want.Sub(start))
	}
	if now := at.Add(20 * time.Millisecond); !nextEnd(at, now, epoch).Equal(now.Add(epoch)) {
		t.Error("a late end is made up for by a short epoch")
	}
}
