package replication

import (
	"context"
	"errors"
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// The tests in this file take single decisions that depend on the link's rate.

func TestMeterSamplesOnlyABusyLinkOften(t *testing.T) {
	const rate, linger = 12e6, int(meterLinger / meterInterval)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m, loads := newLinkMeter(), make(chan uint32, 1)
		var info unix.TCPInfo
		var samples, limit int
		go m.sample(ctx, func() unix.TCPInfo {
			select {
			case info.Notsent_bytes = <-loads:
			default:
			}
			if samples++; info.Notsent_bytes > 0 {
				info.Bytes_acked += uint64(rate * meterInterval.Seconds())
				info.Busy_time += uint64(meterInterval.Microseconds())
			}
			return info
		}, func(bytes int) { limit = bytes })

		seen := 0
		pass := func(when string, unsent uint32, least, most, wantLimit int) {
			t.Helper()
			check.Send(t, loads, unsent, "the next load")
			m.wake()
			time.Sleep(3 * meterLinger)
			synctest.Wait()
			if got := samples - seen; got < least || got > most || math.Abs(float64(limit-wantLimit)) > 100 {
				t.Errorf("%s: got %d samples and a limit of %d bytes, want %d to %d and %d", when, got, limit, least, most, wantLimit)
			}
			seen = samples
		}
		pass("idle, and woken once", 0, 2*linger, 2*linger+4, 0)
		pass("full", 1<<20, 3*linger-1, 3*linger+1, rate/10)
		pass("idle again", 0, 2*linger, 2*linger+4, rate/10)
		if got := m.timeFull(); got < 3*meterLinger-3*meterInterval || got > 3*meterLinger {
			t.Errorf("got a link that was full for %v, want about %v", got, 3*meterLinger)
		}
	})
}

func TestMeterReadsAndLimitsItsSocket(t *testing.T) {
	conn, _ := tcpPair(t)
	limitUnsent(conn, 1<<20)
	check.Must(t, sockets.ControlConn(conn, func(fd int) error {
		got, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT)
		if got != 1<<20 {
			t.Errorf("got a limit of %d unsent bytes, want 1 MiB", got)
		}
		return err
	}))

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m := newLinkMeter()
		m.noteYield(true)
		if m.run(ctx, conn); m.last.State != unix.BPF_TCP_ESTABLISHED || m.yielded {
			t.Errorf("got the sample %+v and yielded = %t, want an open connection that has not", m.last, m.yielded)
		}
	})
}

func TestInterruptionDoesNotLowerTheRate(t *testing.T) {
	l := meteredLink{linkMeter: newLinkMeter(), now: time.Unix(1e9, 0)}
	l.carry(time.Second, 12e6, 1<<20, 1, 0)
	l.carry(time.Second, 0, 1<<20, 1, 0)
	if got := l.takeRate(); math.Abs(got-12e6) > 1 {
		t.Errorf("got %g bytes per second, want 12e6", got)
	}
}

func TestSlowLinkPausesTheGuestAtTheStartOfABurst(t *testing.T) {
	const ran, slow = time.Second, 12e6
	for name, c := range map[string]struct {
		flow  flowControl
		bytes int
		want  bool
	}{
		"a burst":                  {flowControl{full: true, peak: slow}, 200 << 10, true},
		"a small growth":           {flowControl{full: true, peak: slow, previous: 190 << 10}, 200 << 10, false},
		"a guest in its slice":     {flowControl{full: true, peak: slow, slice: minSlice}, 200 << 10, false},
		"a link that was not full": {flowControl{previous: 8 << 20}, 24 << 20, false},
	} {
		if got := c.flow.holds(c.bytes, ran); got != c.want {
			t.Errorf("%s: got held = %t, want %t", name, got, c.want)
		}
	}
}

func TestWhichCheckpointsMeasureTheRate(t *testing.T) {
	for name, c := range map[string]struct {
		peak     float64
		bytes    int
		transfer time.Duration
		want     float64
	}{
		"a large one":                {1e9, largeCheckpoint, time.Second, largeCheckpoint},
		"a small one":                {1e9, largeCheckpoint / 2, time.Second, 0},
		"a small one on a slow link": {1e6, largeCheckpoint / 2, time.Second, largeCheckpoint / 2},
		"one that has taken no time": {1e9, largeCheckpoint, 0, 0},
	} {
		f := flowControl{full: true, peak: c.peak}
		if f.committed(time.Unix(1e9, 0), c.bytes, time.Second, c.transfer, false); f.rate != c.want || f.changed[0] != float64(c.bytes) {
			t.Errorf("%s: got the rate %g and %g changed bytes a second, want the rate %g", name, f.rate, f.changed[0], c.want)
		}
	}
}

func TestMemoryCopyFollowsTheMeterAndReportsItsFailure(t *testing.T) {
	f := newFixture(t, core.Buffer)
	f.useTestDriver(t)
	f.link.info.Domain = &libvirtxml.Domain{}
	if err := f.checkpoints.copyMemory(); err == nil || !f.Hangs() || f.checkpoints.flow.meter != f.link.meter {
		t.Errorf("got %v, want the failure of a missing guest, and flow control with a meter", err)
	}
}

func TestOnlyLatenessIsExplained(t *testing.T) {
	l := &link{}
	for cause, want := range map[error]bool{protocol.ErrUnconfirmed: true, protocol.ErrDisconnected: true, io.EOF: false} {
		if err := l.explainLateness(cause); !errors.Is(err, cause) || strings.Contains(err.Error(), " late, ") != want {
			t.Errorf("got %v, want %v, and the lateness named: %t", err, cause, want)
		}
	}
}

func TestCPUsCountOnlyBetweenTwoReadings(t *testing.T) {
	var samples []loadSample
	for i := range bottleneckSamples + 1 {
		s := loadSample{disks: forCommit, cpu: cpuTimes{busy: 2}}.after(i)
		s.cpu.idle += 1000 // The host was idle before the load.
		samples = append(samples, s)
	}
	samples[0].cpu = cpuTimes{}
	if got := bottleneckOf(samples, false, notableLoss); got != apiv1.BottleneckCPU {
		t.Errorf("got %q without the first reading, want the CPUs", got)
	}

	for i := range samples {
		samples[i].cpu = cpuTimes{busy: float64(1 + i), idle: float64(1000 + i)}
	}
	samples[bottleneckSamples].cpu = cpuTimes{}
	if got := bottleneckOf(samples, false, notableLoss); got != apiv1.BottleneckDiskWrites {
		t.Errorf("got %q without the last reading, want the writes", got)
	}
}

func TestBBRToleratesMoreLoss(t *testing.T) {
	for name, want := range map[string]float64{"reno": harmfulLoss, "bbr": notableLoss} {
		if conn, _ := tcpPair(t); sockets.SetCongestionControl(conn, name) == nil && lossLimitOf(conn) != want {
			t.Errorf("%s: got a limit of %g, want %g", name, lossLimitOf(conn), want)
		}
	}
}

func TestOnlyASlowedGuestHasItsHostAndLinkExamined(t *testing.T) {
	conn, _ := tcpPair(t)
	for _, c := range []struct{ waits, throttled bool }{{}, {waits: true}, {throttled: true}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), wait.UntilTick(time.Second)+1500*time.Millisecond)
			defer cancel()
			f := newFixture(t, core.ModeRestart)
			f.link.abort(nil) // Its own watch must not read the totals that this test sets.
			synctest.Wait()
			b := &bottleneckWatch{
				link:  &link{ctx: ctx, conn: conn, sender: wire.NewSender(nil), meter: newLinkMeter()},
				stats: NewStats(), degraded: &degradation{}, disks: f.disks, seen: map[apiv1.Bottleneck]time.Time{},
				samples: []loadSample{{}},
			}
			if b.degraded.throttled.Store(c.throttled); c.waits {
				*f.diskQueue("load").Addr().Interface().(*diskmirror.Load) = forCommit
			}
			b.meter.burst = -1
			b.run()

			got := [...]bool{len(b.meter.wakeUp) > 0, b.samples[1].cpu.busy > 0, b.lossLimit > 0}
			if want := c.waits || c.throttled; got != [...]bool{want, want, want} || b.meter.deliveryRate() < 0 {
				t.Errorf("%+v: got %v for the meter, the CPUs and the loss, and the delivery rate %g", c, got, b.meter.deliveryRate())
			}
		})
	}
}

// lossyLink has carried 24 MB/s for a second, and lost one packet in 600. Its round trip has then grown to 60 ms.
func lossyLink() *meteredLink {
	l := &meteredLink{linkMeter: newLinkMeter(), now: time.Unix(1e9, 0)}
	l.info = unix.TCPInfo{Data_segs_out: 18_000, Total_retrans: 30, Snd_mss: 1000, Rtt: 60_000}
	l.carry(time.Second, 24e6, 1<<20, 1, 0)
	return l
}

func TestRateWithoutBBRIsPredictedUntilItIsMeasured(t *testing.T) {
	const predicted = 30 * 1000 / 0.06 // a window of 30 packets
	l := lossyLink()
	f := flowControl{meter: l.linkMeter}
	want := func(when string, rate float64) {
		t.Helper()
		if f.followMeter(); math.Abs(f.plainRate()-rate) > 1 {
			t.Errorf("%s: got %g bytes per second, want %g", when, f.plainRate(), rate)
		}
	}
	want("with BBR", 24e6)
	l.noteYield(true)
	want("without it", predicted)
	l.noteYield(false)
	want("with BBR again", 24e6)
	l.noteYield(true)
	l.carry(maxFull-meterInterval, 2e6, 1<<20, 1, 0)
	l.noteYield(true)
	want("while it is being measured", predicted)
	l.carry(meterInterval, 2e6, 1<<20, 1, 0)
	want("afterwards", 2e6)
}

func TestPredictionOnlyLowersTheRateOfALossyLink(t *testing.T) {
	clean := newLinkMeter()
	if clean.noteYield(true); clean.ceiling() != 0 || clean.loss() != 0 {
		t.Errorf("got a ceiling of %g and a loss of %g without any packet, want none", clean.ceiling(), clean.loss())
	}
	steady := lossyLink()
	if steady.noteYield(false); steady.takeRate() == 0 {
		t.Error("got no rate of a link that has kept BBR")
	}
	lossy := lossyLink()
	if lossy.noteYield(true); lossy.takeRate() != 0 {
		t.Error("got the rate that the link had with BBR")
	}
	if f := (flowControl{full: true, peak: 1e5, ceiling: 1e6}); f.plainRate() != 1e5 {
		t.Errorf("got %g bytes per second, want the lower rate that was measured", f.plainRate())
	}
}

func TestStartOfABurstPausesTheGuestOnlyOnASlowLink(t *testing.T) {
	for name, c := range map[string]struct {
		flow flowControl
		want bool
	}{
		"it is predicted to be slow": {flowControl{ceiling: 12e6}, true},
		"it was measured":            {flowControl{full: true, peak: 12e6}, true},
		"nothing is known":           {flowControl{}, false},
		"the guest runs in slices":   {flowControl{ceiling: 12e6, slice: minSlice}, false},
		"the size is as before":      {flowControl{ceiling: 12e6, previous: 200 << 10}, false},
	} {
		if got := c.flow.holds(200<<10, time.Second); got != c.want {
			t.Errorf("%s: got a pause: %t, want %t", name, got, c.want)
		}
	}
}

func TestEarlierLossesAreForgotten(t *testing.T) {
	l := lossyLink()
	want := func(when string, share float64) {
		t.Helper()
		if got := l.loss(); math.Abs(got-share) > 1e-9 {
			t.Errorf("%s: got a loss of %g, want %g", when, got, share)
		}
	}
	sendWithoutLoss := func(packets uint32) {
		l.info.Data_segs_out += packets
		l.carry(meterInterval, 0, 0, 0, 0)
	}
	want("at first", 30.0/18_000)
	l.carry(maxFull, 24e6, 1<<20, 1, 0)
	sendWithoutLoss(lossPackets - 9000)
	want("after a time", 15.0/lossPackets)
	sendWithoutLoss(2)
	want("at the limit of packets", 15.0/(lossPackets+2))
	sendWithoutLoss(lossPackets/2 - 1)
	want("beyond it", 7.5/lossPackets)
}
