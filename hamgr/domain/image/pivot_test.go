package image

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// pausedGuest is the restrainable of tests that are about something else. It needs no pause, and ignores limits.
type pausedGuest struct{ restrainable }

func (pausedGuest) GetXMLDesc(libvirt.DomainXMLFlags) (string, error) { return "<domain/>", nil }
func (pausedGuest) GetState() (libvirt.DomainState, int, error)       { return libvirt.DOMAIN_PAUSED, 0, nil }

func (pausedGuest) GetMetadata(libvirt.DomainMetadataType, string, libvirt.DomainModificationImpact) (string, error) {
	return "<restraints/>", nil
}

func (pausedGuest) SetMetadata(libvirt.DomainMetadataType, string, string, string, libvirt.DomainModificationImpact) error {
	return nil
}

func (pausedGuest) SetBlockIoTune(string, *libvirt.DomainBlockIoTuneParameters, libvirt.DomainModificationImpact) error {
	return nil
}

const ownLimits = `<iotune><total_bytes_sec>900000</total_bytes_sec><total_bytes_sec_max>900000</total_bytes_sec_max>
<total_iops_sec>400</total_iops_sec>
<total_iops_sec_max>800</total_iops_sec_max><total_iops_sec_max_length>7</total_iops_sec_max_length></iotune>`

// busyGuest adds a writer and a block job to a guest of libvirt's test driver. Amounts are in units of copyUnit.
type busyGuest struct {
	*libvirt.Domain
	t    *testing.T
	host *virt.Host

	writes, speed float64 // per second
	done, left    float64
	ready         bool
	stallsPaused  int // the number of pauses in which the job stands still
	at            time.Time

	pausedAt    time.Time
	pauses      []time.Duration
	lowestLimit uint64
	pivots      int
}

// noJobs is QEMU's reply to query-block-jobs. For other commands, only libvirt's error counts.
const noJobs = `{"return": []}`

func (*busyGuest) QemuMonitorCommand(string, libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	return noJobs, nil
}

func newBusyGuest(t *testing.T, limits string) *busyGuest {
	h := moveHost(t)
	d := startGuest(t, h, strings.Replace(fileDisk("vda", "/a.raw"), "</disk>", limits+"</disk>", 1))
	return &busyGuest{Domain: d, t: t, host: h}
}

func (g *busyGuest) limits() (limits libvirtxml.DomainDiskIOTune) {
	disk, err := liveDisk(g.Domain, "vda")
	must(g.t, err)
	if disk.IOTune != nil {
		limits = *disk.IOTune
	}
	limits.GroupName = "" // The test driver invents one.
	return limits
}

// SetBlockIoTune adds the burst limits that only the test driver insists on.
func (g *busyGuest) SetBlockIoTune(disk string, p *libvirt.DomainBlockIoTuneParameters,
	impact libvirt.DomainModificationImpact,
) error {
	p.ReadIopsSecMax, p.WriteIopsSecMax = p.ReadIopsSec, p.WriteIopsSec
	return g.Domain.SetBlockIoTune(disk, p, impact)
}

func (g *busyGuest) runs() bool {
	state, _, err := g.GetState()
	must(g.t, err)
	return state == libvirt.DOMAIN_RUNNING
}

// advance lets the time since the previous call pass. The last write of a running guest is never copied yet.
func (g *busyGuest) advance() {
	seconds, writes, speed := time.Since(g.at).Seconds(), g.writes, g.speed
	if limit := g.limits().WriteIopsSec; limit > 0 {
		writes, g.lowestLimit = min(writes, float64(limit)), limit
	}
	if !g.runs() {
		writes = 0
		if len(g.pauses) < g.stallsPaused {
			speed = 0
		}
	}
	g.left += writes * seconds
	copied := min(g.left, speed*seconds)
	g.ready = g.ready || copied == g.left && seconds > 0
	g.done, g.left, g.at = g.done+copied, max(g.left-copied, min(writes, 1)), time.Now()
}

func (g *busyGuest) GetBlockJobInfo(string, libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error) {
	g.advance()
	done := uint64(g.done * copyUnit)
	return &libvirt.DomainBlockJobInfo{Cur: done, End: done + uint64(g.left*copyUnit)}, nil
}

func (g *busyGuest) GetXMLDesc(flags libvirt.DomainXMLFlags) (string, error) {
	text, err := g.Domain.GetXMLDesc(flags)
	if g.ready {
		text = strings.Replace(text, "</disk>", "<mirror type='file' ready='yes'/></disk>", 1)
	}
	return text, err
}

func (g *busyGuest) BlockJobAbort(string, libvirt.DomainBlockJobAbortFlags) error {
	if g.pivots++; g.runs() || g.left > 0 {
		g.t.Errorf("got a pivot with %v units left and a running guest: %v, want neither", g.left, g.runs())
	}
	return nil
}

func (g *busyGuest) Suspend() error {
	if g.advance(); !g.ready {
		g.t.Error("got a pause before the job was ready")
	}
	g.pausedAt = time.Now()
	return g.Domain.Suspend()
}

func (g *busyGuest) Resume() error {
	g.advance()
	g.pauses = append(g.pauses, time.Since(g.pausedAt))
	return g.Domain.Resume()
}

func (g *busyGuest) disks(context.Context) withDevices {
	return func(f func(blockDevices) error) error { return f(g) }
}

// finish follows the job for at most ten minutes, as runBlockJob does.
func (g *busyGuest) finish(job blockJob) (err error) {
	synctest.Test(g.t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		g.at, job.disk = time.Now(), "vda"
		defer releaseAfter(ctx, job.disk, g.disks)
		err = job.finish(ctx, g.disks(ctx))
	})
	return err
}

func (g *busyGuest) wantReleased(limits libvirtxml.DomainDiskIOTune, running bool) {
	g.t.Helper()
	text, err := g.Domain.GetXMLDesc(0)
	must(g.t, err)
	if got := g.limits(); !reflect.DeepEqual(got, limits) || g.runs() != running || strings.Contains(text, restraintsURI) {
		g.t.Errorf("got a running guest: %v with %s, want %v, the limits %+v and no note", g.runs(), text, running, limits)
	}
}

func TestJobEndsUnderSteadyWrites(t *testing.T) {
	for name, c := range map[string]struct {
		limits               string
		writes, speed        float64
		stallsPaused, pauses int
		limited              bool
	}{
		"an idle guest":                 {speed: 100, pauses: 1},
		"a light writer":                {writes: 50, speed: 100, pauses: 1},
		"a writer as fast as the job":   {writes: 100, speed: 100, pauses: 1, limited: true},
		"a much faster writer":          {writes: 300, speed: 20, pauses: 1, limited: true},
		"a writer with limits":          {limits: ownLimits, writes: 300, speed: 20, pauses: 1, limited: true},
		"a job that stalls in 2 pauses": {writes: 50, speed: 100, stallsPaused: 2, pauses: 3, limited: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGuest(t, c.limits)
			g.writes, g.speed, g.stallsPaused, g.left = c.writes, c.speed, c.stallsPaused, 1000
			own, cleanUps := g.limits(), 0
			must(t, g.finish(blockJob{cleanUp: func() { cleanUps++ }}))
			if g.pivots != 1 || cleanUps != 1 || len(g.pauses) != c.pauses || (g.lowestLimit > 0) != c.limited {
				t.Errorf("got %d pivots, %d cleanups, the pauses %v and the limit %d, want 1, 1, %d pauses and a limit: %v",
					g.pivots, cleanUps, g.pauses, g.lowestLimit, c.pauses, c.limited)
			}
			for _, pause := range g.pauses {
				if pause > drainLimit {
					t.Errorf("got a pause of %v, want at most %v", pause, drainLimit)
				}
			}
			g.wantReleased(own, true)
		})
	}
}

func TestSuspendedGuestStaysSuspendedAfterThePivot(t *testing.T) {
	g := newBusyGuest(t, "")
	must(t, g.Domain.Suspend())
	g.writes, g.speed, g.left = 50, 100, 1000
	must(t, g.finish(blockJob{}))
	g.wantReleased(libvirtxml.DomainDiskIOTune{}, false)
}

func TestJobThatIsGivenUpReleasesTheGuest(t *testing.T) {
	for want, g := range map[error]struct {
		job   blockJob
		speed float64
	}{
		errStepFailed:            {blockJob{beforePivot: func() error { return errStepFailed }}, 20},
		context.DeadlineExceeded: {speed: 0.5},
	} {
		t.Run(want.Error(), func(t *testing.T) {
			guest := newBusyGuest(t, ownLimits)
			guest.writes, guest.speed, guest.left = 100, g.speed, 1000
			own := guest.limits()
			if err := guest.finish(g.job); !errors.Is(err, want) || guest.pivots+len(guest.pauses) > 0 || guest.lowestLimit == 0 {
				t.Errorf("got %v, %d pivots, the pauses %v and the limit %d, want %v after only a limit",
					err, guest.pivots, guest.pauses, guest.lowestLimit, want)
			}
			guest.wantReleased(own, true)
		})
	}
}

func TestNextDaemonReleasesAGuest(t *testing.T) {
	g := newBusyGuest(t, ownLimits)
	own := g.limits()
	must(t, limitWrites(g, "vda", 1000))
	want := libvirtxml.DomainDiskIOTune{
		TotalBytesSec: own.TotalBytesSec, TotalBytesSecMax: own.TotalBytesSecMax,
		ReadIopsSec: 400, ReadIopsSecMax: 400, WriteIopsSec: 400, WriteIopsSecMax: 400,
	}
	if got := g.limits(); got != want {
		t.Errorf("got the limits %+v, want %+v", got, want)
	}

	must(t, limitWrites(g, "vda", 5))
	g.ready = true
	must(t, whilePaused(g, func() error { // The first daemon dies here.
		must(t, ReleaseRestrained(t.Context(), g.host))
		g.wantReleased(own, true)
		return nil
	}))

	must(t, g.Domain.Suspend())
	must(t, ReleaseRestrained(t.Context(), g.host))
	g.wantReleased(own, false)
}

func TestOnlyThePauseOfABlockJobIsEnded(t *testing.T) {
	g := newBusyGuest(t, "")
	g.ready = true
	must(t, whilePaused(g, func() error { // The first daemon dies here.
		must(t, EndPause(t.Context(), g.host, "mover"))
		g.wantReleased(libvirtxml.DomainDiskIOTune{}, true)
		return nil
	}))

	must(t, g.Domain.Suspend())
	must(t, EndPause(t.Context(), g.host, "mover"))
	g.wantReleased(libvirtxml.DomainDiskIOTune{}, false)
}

func TestRefusedLimitLeavesNothingToRestore(t *testing.T) {
	g := newBusyGuest(t, "<iotune><total_bytes_sec>900000</total_bytes_sec></iotune>") // The test driver wants a burst.
	own := g.limits()
	wantError(t, limitWrites(g.Domain, "vda", 5), "set the I/O limits of disk vda")
	must(t, ReleaseRestrained(t.Context(), g.host))
	g.wantReleased(own, true)
}

func TestGuestThatIsGoneCountsAsReleased(t *testing.T) {
	off := libvirt.Error{Code: libvirt.ERR_OPERATION_INVALID}
	if !isReleased(virt.ErrNoDomain) || !isReleased(off) || isReleased(errStepFailed) {
		t.Error("got the wrong answer, want a release only for a guest that is gone or off")
	}
}

// flakyResume fails to resume a guest a number of times.
type flakyResume struct {
	*busyGuest
	failures int
}

func (g *flakyResume) Resume() error {
	if g.failures--; g.failures >= 0 {
		return errStepFailed
	}
	return g.Domain.Resume()
}

func TestResumeIsRepeatedUntilLibvirtAnswers(t *testing.T) {
	g := &flakyResume{newBusyGuest(t, ""), 3}
	g.ready = true
	if err := whilePaused(g, func() error { return errNotCaughtUp }); !errors.Is(err, errStepFailed) || g.runs() {
		t.Errorf("got %v, want the failure to resume the guest", err)
	}
	synctest.Test(t, func(t *testing.T) {
		releaseAfter(t.Context(), "vda", func(context.Context) withDevices {
			return func(f func(blockDevices) error) error { return f(g) }
		})
	})
	g.wantReleased(libvirtxml.DomainDiskIOTune{}, true)
}

func TestPaceOfAJob(t *testing.T) {
	const second = 100 * copyUnit // what the job copies in a second
	now, p := jobProgress{at: time.Unix(1, 0), left: 100 * second}, pace{}
	p.update(now)
	for i, step := range []struct {
		copied, written uint64 // in each second
		limit           uint64
		changed         bool
	}{
		{second, second * 3 / 4, 0, false},
		{second, second*3/4 + 1, 50, true},
		{second, second, 25, true},
		{second, second/4 + 1, 25, false},
		{second, second / 4, 50, true},
		{second, 0, 50, false},
		{second / 2, 0, 50, false},
		{second / 10, second, 5, true},
		{second / 100, second, 1, true},
		{0, second, 0, true},
		{1, second, 1, true},
	} {
		const seconds = uint64(paceWindow / time.Second)
		now.at = now.at.Add(paceWindow)
		now.done, now.left = now.done+seconds*step.copied, now.left+seconds*(step.written-step.copied)
		if limit, changed := p.update(now); limit != step.limit || changed != step.changed {
			t.Errorf("step %d: got %d and %v, want %d and %v", i, limit, changed, step.limit, step.changed)
		}
	}
}

func TestGuestIsPausedOnlyWithAProspectOfSuccess(t *testing.T) {
	p := pace{copied: 1000, paused: time.Unix(1, 0)}
	later := p.paused.Add(paceWindow)
	for now, want := range map[jobProgress]bool{
		{at: later, left: 500, ready: true}: true,
		{at: later, left: 501, ready: true}: false,
		{at: later, left: 1}:                false,
		{at: later.Add(-1), ready: true}:    false,
	} {
		if got := p.mayPause(now); got != want {
			t.Errorf("%+v: got %v, want %v", now, got, want)
		}
	}
}

func TestScanIsNoReasonToLimitAGuest(t *testing.T) {
	const size = 1 << 40
	var p pace
	for i, now := range []jobProgress{
		{left: 1}, // libvirt reports this during the scan.
		{left: 1},
		{done: copyUnit, left: size - copyUnit},
		{done: 1 << 30, left: size - 1<<30},
	} {
		now.at = time.Unix(1, 0).Add(time.Duration(i) * paceWindow)
		if limit, _ := p.update(now); limit != 0 {
			t.Errorf("window %d: got a limit of %d writes per second for an idle guest, want none", i, limit)
		}
	}
}

func TestLimitRecoversAfterASlowWindow(t *testing.T) {
	const speed, writes = 1000, 100 // in units per second
	now, p := jobProgress{at: time.Unix(1, 0), left: 1 << 40}, pace{}
	p.update(now)
	window := func(copied, written uint64) uint64 {
		const perWindow = copyUnit * uint64(paceWindow/time.Second)
		now.at = now.at.Add(paceWindow)
		now.done, now.left = now.done+perWindow*copied, now.left+perWindow*written-perWindow*copied
		limit, _ := p.update(now)
		return limit
	}
	limit := window(2, writes)
	if limit != 1 {
		t.Fatalf("got a limit of %d while the destination was slow, want 1", limit)
	}
	for range 20 {
		limit = window(speed, min(limit, writes))
	}
	if limit != speed/2 {
		t.Errorf("got a limit of %d a minute later, want %d", limit, speed/2)
	}
}

func TestJobContinuesIfLibvirtRefusesTheLimit(t *testing.T) {
	g := newBusyGuest(t, "<iotune><total_bytes_sec>900000</total_bytes_sec></iotune>") // The test driver wants a burst.
	g.writes, g.speed, g.left = 90, 100, 200
	own := g.limits()
	must(t, g.finish(blockJob{}))
	if g.pivots != 1 || g.lowestLimit != 0 {
		t.Errorf("got %d pivots and the limit %d, want one pivot and no limit", g.pivots, g.lowestLimit)
	}
	g.wantReleased(own, true)
}

func TestJobThatNeverCatchesUpIsGivenUp(t *testing.T) {
	g := newBusyGuest(t, ownLimits)
	g.writes, g.speed, g.stallsPaused, g.left = 50, 100, 1000, 1000
	own := g.limits()
	err := g.finish(blockJob{})
	if len(g.pauses) != 10 || g.pivots > 0 {
		t.Errorf("got %d pauses and %d pivots, want 10 and none", len(g.pauses), g.pivots)
	}
	wantError(t, err, "did not catch up")
	g.wantReleased(own, true)
}

func TestLibvirtLearnsOfACancellationBeforeItIsForced(t *testing.T) {
	const kind = libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY
	for _, c := range []struct {
		failing, steps string
		ends           bool
		err            error
	}{
		{"", "abort force look", true, nil},
		{"abort", "abort", true, errStepFailed},
		{"force", "abort force", true, errStepFailed},
		{"look", "abort force look", true, errStepFailed},
		{"", "abort force look", false, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := asyncAbort{&jobSteps{running: kind, failing: c.failing}}
			withDisks := func(f func(blockDevices) error) error { return f(s) }
			err := blockJob{kind: kind}.cancel(t.Context(), withDisks, func(context.Context) error {
				if c.ends {
					s.running = 0
				}
				return s.step("force")
			})
			if got := strings.Join(slices.Compact(s.steps), " "); got != c.steps || !errors.Is(err, c.err) {
				t.Errorf("got the steps %q and %v, want %q and %v", got, err, c.steps, c.err)
			}
		})
	}
}

// asyncAbort accepts only an abort that neither waits nor pivots.
type asyncAbort struct{ *jobSteps }

func (s asyncAbort) BlockJobAbort(_ string, flags libvirt.DomainBlockJobAbortFlags) error {
	if flags != libvirt.DOMAIN_BLOCK_JOB_ABORT_ASYNC {
		return errors.ErrUnsupported
	}
	return s.step("abort")
}

// threadedGuest has an I/O thread, and records whether the guest ran while each limit was set.
type threadedGuest struct {
	*busyGuest
	ran []bool
}

func (g *threadedGuest) GetXMLDesc(flags libvirt.DomainXMLFlags) (string, error) {
	text, err := g.busyGuest.GetXMLDesc(flags)
	return strings.Replace(text, "<os>", "<iothreads>1</iothreads><os>", 1), err
}

func (g *threadedGuest) SetBlockIoTune(disk string, p *libvirt.DomainBlockIoTuneParameters,
	impact libvirt.DomainModificationImpact,
) error {
	g.ran = append(g.ran, g.runs())
	return g.busyGuest.SetBlockIoTune(disk, p, impact)
}

func TestDiskWithAnIOThreadGetsItsFirstLimitDuringAPause(t *testing.T) {
	g := &threadedGuest{busyGuest: newBusyGuest(t, "")}
	g.ready = true
	must(t, limitWrites(g, "vda", 50))
	must(t, limitWrites(g, "vda", 20))
	if !slices.Equal(g.ran, []bool{false, true}) || !g.runs() {
		t.Errorf("got a running guest for the limits: %v, and afterwards: %t; want a pause only for the first", g.ran, g.runs())
	}
}
