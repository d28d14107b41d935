//go:build soak

package testbed

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/commit"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/internal/slowguest"
	"github.com/hamgr/hamgr/test/lab"
)

var (
	largeMiB    = large.MemoryFlag()
	largeCommit = flag.String("commit", "", "run the large guests and the tests of budgets with the hamgr of this commit")
	slowedShare = flag.Float64("slowed-share", 1, "the share of 128 GiB and of full disks that the slowed guest stands for")
)

// TestOrdinaryGuest protects, moves and fails over a guest that has used its memory, and keeps writing to memory and
// disk. It rests after each step, so that the trial loads run, too.
func TestOrdinaryGuest(t *testing.T) {
	size, err := large.Fit(*largeMiB)
	must(t, err)
	b := own(t, largeOptions(t), 3)
	exerciseLarge(t, b, size, largeLimits{rest: 45 * time.Second, wait: 2 * time.Second})
}

// TestSlowedGuest does the same for a guest whose steps take as long as they would with 128 GiB and 16 disks of 2 TiB.
// Its rests are short, so the move and the failover interrupt a trial load.
func TestSlowedGuest(t *testing.T) {
	size, err := large.Fit(*largeMiB)
	must(t, err)
	scale := *slowedShare * (128 << 10) / float64(size.MemoryMiB)
	if scale < 1 {
		t.Fatalf("-slowed-share=%v stands for less than the guest's real %d MiB", *slowedShare, size.MemoryMiB)
	}
	// The guest changes its memory more slowly by the same factor, so that the sync converges as it would at full size.
	size.ThinDisks, size.PagesPerSecond = 15, int(float64(size.PagesPerSecond)/scale)
	size.ChangingMiB = max(1, int(float64(size.ChangingMiB)/scale))
	rate := max(1, uint64(float64(config.Default().SyncMiB)/scale))
	allocation := time.Duration(*slowedShare * 128 * float64(time.Second))
	t.Logf("allocating takes %v, and copying at %d MiB/s takes %v", allocation, rate, size.CopyTime(rate))

	o := largeOptions(t)
	o.Config, o.Programs = fmt.Sprintf("sync_mib_per_s: %d\n", rate), []string{"test/internal/slowcalls"}
	o.Serve = func(args []string) []string {
		return append([]string{
			"/opt/hamgr/bin/slowcalls", "-log=/var/log/lab/slowcalls.log", fmt.Sprint("-memory-mib=", size.MemoryMiB),
			fmt.Sprint("-memory-scale=", scale), fmt.Sprint("-disk-scale=", *slowedShare),
		}, args...)
	}
	b := own(t, o, 3)
	exerciseLarge(t, b, size, largeLimits{
		rest: 20 * time.Second, wait: 3 * time.Second,
		minSync: size.CopyTime(rate) * 3 / 4, extraSync: 2 * (allocation + size.CopyTime(rate)),
	})
	delays := totalDelays(t, b)
	t.Logf("the system calls were delayed by these seconds: %v", delays)
	if got, want := delays["allocate"], 2*allocation.Seconds(); got < want {
		t.Errorf("allocating three replicas was delayed by %.0f s, want at least %.0f s: slowcalls misses a call", got, want)
	}
}

func largeOptions(t *testing.T) Options {
	built, err := BuildCommit(t.Context(), *largeCommit)
	must(t, err)
	return Options{Hosts: 3, Kind: lab.Stock, Program: built.Program}
}

type largeLimits struct {
	rest      time.Duration // after each step
	wait      time.Duration // for each response, without the time that the guest itself needs
	minSync   time.Duration // A faster sync was not slowed.
	extraSync time.Duration // is added to the usual limit of a sync
}

// exerciseLarge requires that each sync succeeds at the first attempt, and that the daemons release everything in the
// end.
func exerciseLarge(t *testing.T, b *Bed, size large.Size, limits largeLimits) {
	ctx := t.Context()
	t.Log(size)
	g, err := b.StartLarge(ctx, size)
	must(t, err)
	before, err := b.Footprints() // A daemon that has only just started may not have its sockets for each peer yet.
	must(t, err)
	g.SyncLimit += limits.extraSync
	recorder := recordFrames(t, b)
	defer recorder.Close()
	measure := func(name string, run func(context.Context) (Step, error)) (Step, bool) {
		began, endControl := time.Now(), watchMachine(ctx)
		stopSampling := slowguest.Watch(ctx, b.hosts, []string{"g1"}, b.PathOn)
		s, err := run(ctx)
		vCPU := stopSampling()["g1"]
		t.Logf("%s: the machine itself stalled for up to %v", name, endControl().Round(time.Millisecond))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			return s, false
		}
		t.Logf("%s: %v, longest wait %v", name, s.Took.Round(time.Second), s.LongestWait.Round(time.Millisecond))
		for _, request := range g.client.Samples() {
			answered := request.Sent.Add(request.Latency)
			if !answered.After(began) || request.Latency < min(s.LongestWait, limits.wait) {
				continue
			}
			frames, err := recorder.Frames(request.Sent.Add(-answerLimit))
			must(t, err)
			d := slowguest.Evidence{MACs: []string{G1(0).MAC}, Frames: frames, Samples: vCPU}.Delay(request.Sent, answered)
			t.Logf("%s: the request of %s took %d ms: %s",
				name, request.Sent.Format(time.StampMilli), request.Latency.Milliseconds(), d.Describe(request.Sent))
			if request.Latency-d.Excused() > limits.wait {
				t.Errorf("%s: the client waited %v, of which the guest caused %v, want at most %v for the rest",
					name, request.Latency, d.Excused(), limits.wait)
			}
		}
		return s, true
	}
	rest := func(ctx context.Context) (Step, error) { return g.Rest(ctx, limits.rest) }
	for _, step := range []struct {
		name string
		run  func(context.Context) (Step, error)
	}{{"protect", g.Protect}, {"move", g.Move}, {"failover", g.Crash}} {
		s, ok := measure(step.name, step.run)
		if !ok {
			break
		}
		if s.Took < limits.minSync {
			t.Errorf("%s: the sync took %v, want at least %v", step.name, s.Took, limits.minSync)
		}
		if _, ok := measure("after the "+step.name, rest); !ok {
			break
		}
	}
	events, err := b.Events(ctx, "h3")
	must(t, err)
	for _, e := range events {
		t.Logf("%s %s: %s", e.Time.Local().Format(time.StampMilli), e.Kind, e.Cause)
	}
	must(t, g.Unprotect(ctx))
	must(t, g.Finish(ctx))
	must(t, b.VerifyLarge(ctx, guestAddr, size))
	after, err := b.AwaitFootprints(ctx, before)
	t.Logf("the daemons held %v, and now hold %v", before, after)
	must(t, err)
}

// recordFrames records what guests send to their taps, and what leaves each host.
func recordFrames(t *testing.T, b *Bed) *commit.Recorder {
	recorder := commit.NewRecorder()
	for _, name := range b.hosts {
		must(t, recorder.Inside(name, b.Host(name).Pid()))
		must(t, recorder.Outside(name, b.Switch().Pid(), b.Host(name).Port("guest")))
	}
	return recorder
}

// watchMachine is the control for a client's waits. The function that it returns reports the longest delay of a timer
// that does not depend on hamgr or the guest.
func watchMachine(ctx context.Context) (end func() time.Duration) {
	const tick = 20 * time.Millisecond
	ctx, cancel := context.WithCancel(ctx)
	var longest time.Duration
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for began := time.Now(); poll.Sleep(ctx, tick) == nil; began = time.Now() {
			longest = max(longest, time.Since(began)-tick)
		}
	})
	return func() time.Duration {
		cancel()
		watcher.Wait()
		return longest
	}
}

// totalDelays sums the logs of slowcalls, in seconds by kind of work.
func totalDelays(t *testing.T, b *Bed) map[string]float64 {
	total := map[string]float64{}
	for _, host := range b.hosts {
		text, err := os.ReadFile(filepath.Join(b.Out, "logs", host, "slowcalls.log"))
		must(t, err)
		for line := range strings.Lines(string(text)) {
			var work string
			var seconds float64
			_, err := fmt.Sscan(line, &work, &seconds)
			must(t, err)
			total[work] += seconds
		}
	}
	return total
}
