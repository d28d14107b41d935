package replication

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/stall"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// These tests run the pacer, flow control and the delay limit together, in simulated time.

// workingSet is more than a link of 1 Gbit/s carries within the limit.
const workingSet = 512 << 20

// busyGuest rewrites its working set at a constant rate whenever it runs, from a certain time on. It sends no packets.
type busyGuest struct {
	fakeSource
	rate    float64 // bytes per second
	from    time.Time
	resumed time.Time
	ran     time.Duration // in total
}

func (g *busyGuest) idle() bool { return time.Now().Before(g.from) }

func (g *busyGuest) Resume() error {
	g.resumed = time.Now()
	return nil
}

func (g *busyGuest) Checkpoint(_ context.Context, c *wire.Checkpoint, stopped, saved func() error) error {
	err, page := stopped(), make([]byte, wire.PageSize)
	busy := max(0, min(time.Since(g.resumed), time.Since(g.from)))
	g.ran += busy
	for at := range uint64(min(g.rate*busy.Seconds(), workingSet) / wire.PageSize) {
		c.Add(0, at*wire.PageSize, page)
	}
	c.SetDeviceState([]byte("devices"))
	return cmp.Or(err, saved())
}

type silentOutput struct{ *fakeOutput }

func (silentOutput) AwaitOutput(ctx context.Context, deadline time.Time) (bool, error) {
	_ = wait.Sleep(ctx, time.Until(deadline)) // For a buffer, the end of ctx is no error.
	return false, nil
}

// alignWithTicks sleeps until a fixed time after the origin of wait.Tick, which depends on when the process started.
// Simulated time begins decades before that origin, so it is the next multiple of a century.
func alignWithTicks(t *testing.T, phase time.Duration) {
	t.Helper()
	const century = 100 * 365 * 24 * time.Hour
	check.Must(t, wait.Sleep(t.Context(), wait.UntilTick(century)+phase))
}

// runGuest does what Copy does after the initial sync, and then runs epochs until the guest has been busy for some.
func (f *fixture) runGuest(t *testing.T, g *busyGuest) {
	c := f.checkpoints
	f.cluster.policy.Epoch, f.cluster.policy.MaxPause, f.link.info.MemoryBytes = core.DefaultEpoch, 50, 8<<30
	c.source, g.resumed = g, time.Now()
	c.timer = epochTimer{output: silentOutput{f.output}, guestIdle: g.idle}
	c.timer.pacer = pacing.Pacer{Epoch: core.DefaultEpoch, MaxQuiet: time.Second}
	c.timer.pacer.Start(time.Now())
	c.expectResumption(func() {})

	for busyEpochs := 0; busyEpochs < 8; {
		err := c.awaitEndOfEpoch()
		if err == nil {
			err = f.endEpoch()
		}
		if err != nil {
			t.Fatalf("epoch %d has %d MiB: %v", f.epochs, c.checkpoint.Pages.Bytes()>>20, err)
		}
		if !g.idle() {
			busyEpochs++
		}
	}
}

// awaitEndOfEpoch is Run without the queries to libvirt.
func (c *checkpoints) awaitEndOfEpoch() error {
	c.beginEpoch((<-c.running).at)
	c.seen, _ = c.cluster.Policy()
	return c.awaitEnd()
}

// A guest that only outruns a healthy link must be throttled, and must keep its replica. Every new session takes the
// same course, so a guest that loses the first one is never protected.
func TestBusyGuestStaysProtected(t *testing.T) {
	for _, c := range []struct {
		name      string
		rate      float64
		idleFor   time.Duration
		estimated float64       // the rate that earlier checkpoints suggest
		phase     time.Duration // of the samples of the vCPUs
	}{
		{name: "from the first epoch", rate: 500e6},
		{name: "from the first epoch", rate: 1500e6},
		{name: "from the first epoch", rate: 3000e6},
		{name: "suddenly", rate: 3000e6, idleFor: 3 * time.Second},
		{name: "after small deltas", rate: 450e6, idleFor: 3 * time.Second, estimated: 2e9},
		{name: "after small deltas", rate: 1500e6, idleFor: 3 * time.Second, estimated: 2e9},
		{name: "between samples", rate: 450e6, idleFor: 3 * time.Second, estimated: 2e9, phase: 36 * time.Millisecond},
	} {
		t.Run(fmt.Sprintf("%s at %.0f MB per s", c.name, c.rate/1e6), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				alignWithTicks(t, c.phase)
				f := newFixture(t, core.Buffer)
				f.serve(gigabit, 0)
				f.checkpoints.flow.rate = c.estimated
				g := &busyGuest{rate: c.rate, from: time.Now().Add(c.idleFor)}
				f.runGuest(t, g)
				if carried := g.ran.Seconds() * c.rate / time.Since(g.from).Seconds(); carried < gigabit/2 {
					t.Errorf("got a guest that uses only %.0f MB/s of the link, want it throttled less", carried/1e6)
				}
			})
		})
	}
}

// QEMU is not hung while it delivers pages, so an oversized checkpoint must cost the replica, and not cause a failover.
func TestOversizedCheckpointIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, began := newFixture(t, core.Buffer), time.Now()
		f.limit.begin()
		sink := checkpointSink{wire.NewCheckpoint(), new(flashTracker), f.limit}
		var err error
		for page := uint64(0); err == nil && time.Since(began) < time.Minute; page++ {
			if err = sink.Fill(0, page*wire.PageSize, 0); page%1000 == 0 {
				check.Must(t, wait.Sleep(t.Context(), 10*time.Millisecond))
			}
		}
		took := time.Since(began)
		if !f.TooSlow() || errors.Is(err, protocol.ErrHung) || took >= watchdogTick*watchdogTicks {
			t.Errorf("got %v after %v, want the replica given up before the watchdog fires", err, took)
		}
	})
}

// emptyCheckpoints is a QEMU whose guest changes nothing.
type emptyCheckpoints struct{ coloSession }

func (emptyCheckpoints) CaptureEarly(_ context.Context, stopped, _ func() error, _ colo.Sink) ([]byte, error) {
	return nil, stopped()
}

func TestCheckpointContainsTheUEFIVariables(t *testing.T) {
	flash := io.NewSectionReader(bytes.NewReader(make([]byte, 2*wire.PageSize)), 0, 2*wire.PageSize)
	drains, c := 0, wire.NewCheckpoint()
	s := coloSource{coloSession: emptyCheckpoints{}, variables: &flashTracker{flash: flash}, drained: func() { drains++ }}
	check.Must(t, s.Checkpoint(t.Context(), c, func() error { return nil }, nil))
	if c.Count() != 2 || drains != 1 {
		t.Errorf("got %d pages and %d drains, want the two of the variables, and one drain", c.Count(), drains)
	}
}

// A failover would revive a guest that has shut down.
func TestQEMUThatHasExitedIsNotHung(t *testing.T) {
	process := exec.CommandContext(t.Context(), "true")
	check.Must(t, process.Start())
	qemu, err := detector.WatchProcess(process.Process.Pid)
	check.Must(t, err)
	defer qemu.Close()
	check.Receive(t, qemu.Ended(), "the exit")
	check.Must(t, process.Wait())

	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, core.Buffer)
		f.link.qemu = qemu
		h := f.checkpoints.hangs
		h.storage, h.images = &outage{}, func(context.Context) []stall.Image { return nil }
		f.link.workers.Go(func() { _ = h.calls.During(func() error { return wait.Sleep(f.link.ctx, time.Hour) }) })

		f.checkpoints.watchHangs()
		if cause := context.Cause(f.link.ctx); cause != nil {
			t.Errorf("got the end of the session with %v, want it left to the exit", cause)
		}
	})
}

// brokenStream is a QEMU that never confirms that it has resumed its guest.
type brokenStream struct{ source }

func (brokenStream) WaitRequest(context.Context) error { return io.ErrUnexpectedEOF }

func TestEpochDoesNotBeginWithoutAResumption(t *testing.T) {
	c := newFixture(t, core.Buffer).checkpoints
	c.source = brokenStream{}
	c.expectResumption(func() {})
	if got := check.Receive(t, c.running, "the resumption"); !errors.Is(got.err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want the error of the stream", got.err)
	}
}

// endlessVirsh is a script whose commands follow each other without a gap.
type endlessVirsh struct{}

func (endlessVirsh) Await(_ context.Context, limit time.Duration) time.Duration {
	takes := max(min(limit, 40*time.Millisecond), 0)
	time.Sleep(takes)
	return takes
}

func TestVirshDelaysACheckpointOnlyBriefly(t *testing.T) {
	const ms = time.Millisecond
	errGone := errors.New("the guest is gone")
	for _, c := range []struct {
		name             string
		flow             flowControl
		suspends, failAt int // counted in commands
		want             time.Duration
	}{
		{name: "a quiet guest", want: 300 * ms},
		{name: "a guest that is suspended twice", suspends: 2, want: 380 * ms},
		{name: "a guest that would outgrow its budget", flow: flowControl{exceeded: true, longest: 100 * ms}, want: 90 * ms},
		{name: "a guest that a command destroys", failAt: 2, want: 80 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, began, commands := newFixture(t, core.Buffer), time.Now(), -1
			f.checkpoints.virsh, f.checkpoints.flow, f.checkpoints.resumed = endlessVirsh{}, c.flow, began.Add(-10*ms)
			err := f.checkpoints.awaitVirsh(func() error {
				if commands++; c.failAt > 0 && commands == c.failAt {
					return errGone
				}
				return nil
			}, func() bool { return commands < c.suspends })
			if took := time.Since(began); took != c.want || errors.Is(err, errGone) != (c.failAt > 0) {
				t.Errorf("%s: waited for %v with the error %v, want %v", c.name, took, err, c.want)
			}
		})
	}
}
