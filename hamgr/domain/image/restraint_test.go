package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// faultyDevices lists the calls to a guest, and lets one of them fail.
type faultyDevices struct {
	blockDevices
	calls  []string
	failAt int // the number of that call, from 1
}

func (f *faultyDevices) call(name string, do func() error) error {
	if f.calls = append(f.calls, name); len(f.calls) == f.failAt {
		return errStepFailed
	}
	return do()
}

func (f *faultyDevices) Suspend() error { return f.call("pause", f.blockDevices.Suspend) }
func (f *faultyDevices) Resume() error  { return f.call("resume", f.blockDevices.Resume) }

func (f *faultyDevices) GetXMLDesc(flags libvirt.DomainXMLFlags) (text string, err error) {
	err = f.call("xml", func() (err error) { text, err = f.blockDevices.GetXMLDesc(flags); return err })
	return text, err
}

func (f *faultyDevices) GetState() (state libvirt.DomainState, reason int, err error) {
	err = f.call("state", func() (err error) { state, reason, err = f.blockDevices.GetState(); return err })
	return state, reason, err
}

func (f *faultyDevices) QemuMonitorCommand(request string, _ libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	if strings.Contains(request, "query-block-jobs") {
		return noJobs, f.call("jobs", func() error { return nil })
	}
	return "", f.call("flush", func() error { return nil })
}

func (f *faultyDevices) SetBlockIoTune(disk string, p *libvirt.DomainBlockIoTuneParameters,
	impact libvirt.DomainModificationImpact,
) error {
	return f.call("limit", func() error { return f.blockDevices.SetBlockIoTune(disk, p, impact) })
}

func (f *faultyDevices) GetMetadata(kind libvirt.DomainMetadataType, uri string, impact libvirt.DomainModificationImpact,
) (text string, err error) {
	err = f.call("read", func() (err error) { text, err = f.blockDevices.GetMetadata(kind, uri, impact); return err })
	return text, err
}

func (f *faultyDevices) SetMetadata(kind libvirt.DomainMetadataType, text, key, uri string,
	impact libvirt.DomainModificationImpact,
) error {
	return f.call("note", func() error { return f.blockDevices.SetMetadata(kind, text, key, uri, impact) })
}

func (f *faultyDevices) GetBlockJobInfo(disk string, flags libvirt.DomainBlockJobInfoFlags,
) (info *libvirt.DomainBlockJobInfo, err error) {
	err = f.call("look", func() (err error) { info, err = f.blockDevices.GetBlockJobInfo(disk, flags); return err })
	return info, err
}

func (f *faultyDevices) BlockJobAbort(disk string, flags libvirt.DomainBlockJobAbortFlags) error {
	return f.call("pivot", func() error { return f.blockDevices.BlockJobAbort(disk, flags) })
}

// Each restraint is noted before it begins, and each note outlasts its restraint.
func TestGuestCanBeReleasedAfterEachFailedCall(t *testing.T) {
	limit := func(limit uint64) func(blockDevices) error {
		return func(d blockDevices) error { return limitWrites(d, "vda", limit) }
	}
	pause := func(d blockDevices) error { return errors.Join(restraints{Paused: true}.write(d), d.Suspend()) }
	for name, c := range map[string]struct {
		before, do func(blockDevices) error
		calls      string
	}{
		"a first limit":   {limit(0), limit(5), "read xml note xml limit"},
		"a tighter limit": {limit(5), limit(2), "read xml xml limit"},
		"no more limit":   {limit(5), limit(0), "read xml limit note"},
		"never a limit":   {limit(0), limit(0), "read"},
		"a pause": {limit(0), func(d blockDevices) error {
			if err := whilePaused(d, func() error { return errNotCaughtUp }); !errors.Is(err, errNotCaughtUp) {
				return errors.Join(err, errors.ErrUnsupported)
			}
			return nil
		}, "state read jobs note pause read state resume note"},
		"the end of a pause": {pause, func(d blockDevices) error { return resume(d) }, "read state resume note"},
		"a look at the job": {limit(0), func(d blockDevices) error {
			_, err := blockJob{disk: "vda"}.observe(d)
			return err
		}, "look xml"},
	} {
		want := strings.Fields(c.calls)
		for failAt := range len(want) + 1 {
			t.Run(fmt.Sprint(name, "/", failAt), func(t *testing.T) {
				g := newBusyGuest(t, ownLimits)
				g.ready, g.left, g.at = true, 10, time.Now()
				own := g.limits()
				must(t, c.before(g))

				f := &faultyDevices{blockDevices: g, failAt: failAt}
				err := c.do(f)
				if failAt == 0 && (err != nil || !slices.Equal(f.calls, want)) || failAt > 0 && !errors.Is(err, errStepFailed) {
					t.Errorf("got %v after the calls %q, want %q", err, f.calls, want)
				}
				must(t, ReleaseRestrained(t.Context(), g.host))
				g.wantReleased(own, true)
			})
		}
	}
}

// guestWithJobs has the running jobs "merge" and "backup", and the job "held", which its user has paused.
type guestWithJobs struct {
	*busyGuest
	paused  map[string]bool
	calls   int   // until the daemon dies, if that is positive
	failure error // is returned for that call instead
}

func newGuestWithJobs(t *testing.T) *guestWithJobs {
	return &guestWithJobs{busyGuest: newBusyGuest(t, ""), paused: map[string]bool{"merge": false, "backup": false, "held": true}}
}

func (g *guestWithJobs) QemuMonitorCommand(text string, _ libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	var request struct {
		Execute   string
		Arguments struct{ ID string }
	}
	must(g.t, json.Unmarshal([]byte(text), &request))
	if request.Execute != "query-block-jobs" {
		g.paused[request.Arguments.ID] = request.Execute == "job-pause"
	}
	if g.calls--; g.calls == 0 {
		if g.failure != nil {
			return "", g.failure
		}
		runtime.Goexit()
	}
	var jobs []map[string]any
	for id, paused := range g.paused {
		jobs = append(jobs, map[string]any{"device": id, "paused": paused})
	}
	reply, err := json.Marshal(map[string]any{"return": jobs})
	return string(reply), err
}

func (g *guestWithJobs) Suspend() error {
	if !g.paused["merge"] || !g.paused["backup"] {
		g.t.Errorf("got a pause of the guest with these jobs paused: %v, want all", g.paused)
	}
	return g.Domain.Suspend()
}

func (g *guestWithJobs) wantJobsAsBefore() error {
	if g.paused["merge"] || g.paused["backup"] || !g.paused["held"] {
		g.t.Errorf("got these jobs paused: %v, want only that of the user", g.paused)
	}
	return nil
}

func TestNoJobRunsWhileAGuestIsBeingPaused(t *testing.T) {
	for calls := range 8 {
		t.Run(fmt.Sprint("the daemon dies after command ", calls), func(t *testing.T) {
			g := newGuestWithJobs(t)
			g.calls = calls
			var daemon sync.WaitGroup
			daemon.Go(func() {
				if err := whilePaused(g, g.wantJobsAsBefore); err != nil || calls > 0 {
					t.Errorf("got %v, want the pause to end without an error, unless the daemon dies", err)
				}
			})
			daemon.Wait()
			must(t, errors.Join(resume(g), g.wantJobsAsBefore()))
			g.wantReleased(libvirtxml.DomainDiskIOTune{}, true)
		})
	}
}

func TestFailedCommandToAJobIsReported(t *testing.T) {
	for call := range 7 {
		t.Run(fmt.Sprint("command ", call+1), func(t *testing.T) {
			g := newGuestWithJobs(t)
			g.calls, g.failure = call+1, errStepFailed
			wantError(t, whilePaused(g, func() error { return errNotCaughtUp }), errStepFailed.Error())
			must(t, errors.Join(resume(g), g.wantJobsAsBefore()))
			g.wantReleased(libvirtxml.DomainDiskIOTune{}, true)
		})
	}
}

func TestPivotCountsEvenIfTheGuestIsNotResumedYet(t *testing.T) {
	g := &flakyResume{newBusyGuest(t, ""), 1}
	g.ready = true
	must(t, whilePaused(g, func() error { return nil }))
}

// pausedFor is a guest whose state is not that which hamgr has left.
type pausedFor struct {
	*busyGuest
	state  libvirt.DomainState
	reason libvirt.DomainPausedReason
}

func (g pausedFor) GetState() (libvirt.DomainState, int, error) { return g.state, int(g.reason), nil }

func TestGuestIsResumedOnlyFromThePauseOfHamgr(t *testing.T) {
	for name, c := range map[string]struct {
		guest pausedFor
		want  bool
	}{
		"libvirt has forgotten the reason": {pausedFor{nil, libvirt.DOMAIN_PAUSED, libvirt.DOMAIN_PAUSED_UNKNOWN}, true},
		"an I/O error":                     {pausedFor{nil, libvirt.DOMAIN_PAUSED, libvirt.DOMAIN_PAUSED_IOERROR}, false},
		"it is asleep":                     {pausedFor{nil, libvirt.DOMAIN_PMSUSPENDED, 0}, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGuest(t, "")
			c.guest.busyGuest = g
			must(t, errors.Join(restraints{Paused: true}.write(g), g.Domain.Suspend(), resume(c.guest)))
			g.wantReleased(libvirtxml.DomainDiskIOTune{}, c.want)
		})
	}
}

func TestOnlyTheLimitsOfTheNamedDiskAreRestored(t *testing.T) {
	g := newBusyGuest(t, "")
	own := libvirtxml.DomainDiskIOTune{TotalIopsSec: 5}
	must(t, restraints{Limited: []limitedDisk{{"vdb", own}, {Target: "vda"}}}.write(g))

	f := &faultyDevices{blockDevices: g}
	must(t, limitWrites(f, "vda", 0))
	if r, err := readRestraints(g); !slices.Equal(r.Limited, []limitedDisk{{"vdb", own}}) || err != nil {
		t.Errorf("got %+v and %v, want only the other disk", r, err)
	}
	must(t, limitWrites(f, "vdb", 0)) // It has been detached.
	if slices.Contains(f.calls, "limit") {
		t.Errorf("got the calls %q, want no change of limits", f.calls)
	}
	g.wantReleased(libvirtxml.DomainDiskIOTune{}, true)
}

func TestEachDiskKeepsItsOwnLimitsInTheNote(t *testing.T) {
	g := newBusyGuest(t, ownLimits)
	own := g.limits()
	must(t, errors.Join(restraints{Limited: []limitedDisk{{Target: "vdb"}}}.write(g), limitWrites(g, "vda", 5)))
	must(t, ReleaseRestrained(t.Context(), g.host))
	g.wantReleased(own, true)
}

func TestReleaseThatFailsIsReported(t *testing.T) {
	g := newBusyGuest(t, "")
	wantError(t, ReleaseRestrained(t.Context(), withoutLibvirt(t, g.host)), virt.ErrClosed.Error())

	refused := libvirtxml.DomainDiskIOTune{TotalIopsSec: 5} // The test driver wants a burst.
	must(t, restraints{Limited: []limitedDisk{{"vda", refused}}}.write(g))
	wantError(t, ReleaseRestrained(t.Context(), g.host), "set the I/O limits of disk vda")

	must(t, g.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, "<damaged/>", restraintsKey, restraintsURI,
		libvirt.DOMAIN_AFFECT_LIVE))
	wantError(t, ReleaseRestrained(t.Context(), g.host), "damaged")
}

func TestEndPauseDoesNotWaitForAGuestThatHamgrHasNotPaused(t *testing.T) {
	g := newBusyGuest(t, "")
	must(t, g.host.WithDomain(t.Context(), "mover", "hang", func(*libvirt.Domain) error {
		return EndPause(t.Context(), g.host, "mover")
	}))
}

func TestReleaseIsTriedOnceMoreWhenTheDaemonStops(t *testing.T) {
	for name, c := range map[string]struct {
		stopped bool
		tries   int
	}{"it runs": {false, 1}, "it stops": {true, 2}} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGuest(t, "")
			must(t, errors.Join(restraints{Paused: true}.write(g), g.Domain.Suspend()))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.stopped {
				cancel()
			}
			tries := 0
			releaseAfter(ctx, "vda", func(ctx context.Context) withDevices {
				if tries++; ctx.Err() != nil {
					return func(func(blockDevices) error) error { return ctx.Err() }
				}
				return g.disks(ctx)
			})
			if g.wantReleased(libvirtxml.DomainDiskIOTune{}, true); tries != c.tries {
				t.Errorf("got %d attempts, want %d", tries, c.tries)
			}
		})
	}
}

// flushedJob reports one state after another, and then the last one.
type flushedJob struct {
	pausedGuest
	states []libvirt.DomainBlockJobInfo
}

func (j *flushedJob) GetBlockJobInfo(string, libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error) {
	info := j.states[0]
	if len(j.states) > 1 {
		j.states = j.states[1:]
	}
	return &info, nil
}

func (*flushedJob) BlockJobAbort(string, libvirt.DomainBlockJobAbortFlags) error { return nil }

func TestImageIsFlushedAfterItsLastWriteAndBeforeThePivot(t *testing.T) {
	type states = []libvirt.DomainBlockJobInfo
	const once = "look state flush look "
	for name, c := range map[string]struct {
		states states
		failAt int
		calls  string
	}{
		"nothing follows the flush": {states{{Cur: 8, End: 8}}, 0, once + "pivot recorded"},
		"a write is still pending":  {states{{Cur: 8, End: 8}, {Cur: 8, End: 9}, {Cur: 9, End: 9}}, 0, once + once + "pivot recorded"},
		"a write follows the flush": {states{{Cur: 8, End: 8}, {Cur: 9, End: 9}}, 0, once + once + "pivot recorded"},
		"the state is unknown":      {states{{Cur: 8, End: 8}}, 2, "look state"},
		"the flush fails":           {states{{Cur: 8, End: 8}}, 3, "look state flush"},
		"the job cannot be seen":    {states{{}}, 4, "look state flush look"},
		"the pivot fails":           {states{{Cur: 8, End: 8}}, 5, once + "pivot"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &faultyDevices{blockDevices: &flushedJob{states: c.states}, failAt: c.failAt}
			job := blockJob{afterPivot: func() { f.calls = append(f.calls, "recorded") }}
			err := job.pivotBy(f, time.Now().Add(drainLimit))
			if got := strings.Join(f.calls, " "); got != c.calls || errors.Is(err, errStepFailed) != (c.failAt > 0) {
				t.Errorf("%s: got the calls %q and %v, want %q", name, got, err, c.calls)
			}
		})
	}
}

func TestFlushDoesNotStopAGuestThatIsAsleep(t *testing.T) {
	f := &faultyDevices{blockDevices: pausedFor{state: libvirt.DOMAIN_PMSUSPENDED}}
	if err := flushPaused(f); err != nil || slices.Contains(f.calls, "flush") {
		t.Errorf("got the calls %q and %v, want no flush", f.calls, err)
	}
}

func TestPausesOfAGuestAreSpacedOut(t *testing.T) {
	g := newBusyGuest(t, "")
	g.writes, g.speed, g.stallsPaused = 50, 100, 2
	var began []time.Time
	must(t, g.finish(blockJob{beforePivot: func() error { began = append(began, time.Now()); return nil }}))
	for i := 1; i < len(began); i++ {
		if gap := began[i].Sub(began[i-1]); gap < drainLimit+paceWindow {
			t.Errorf("got %v from one pause to the next, want at least %v", gap, drainLimit+paceWindow)
		}
	}
	if len(began) != 3 {
		t.Errorf("got %d pauses, want 3", len(began))
	}
}

func TestPauseForALimitIsEndedEvenIfItsFirstEndFails(t *testing.T) {
	g := &threadedGuest{busyGuest: newBusyGuest(t, "")}
	g.writes, g.speed, g.left, g.ready = 100, 100, 1000, true
	synctest.Test(t, func(t *testing.T) {
		g.at = time.Now()
		d := &failsToResumeOnce{blockDevices: g}
		err := blockJob{disk: "vda"}.finish(t.Context(), func(f func(blockDevices) error) error {
			if err := f(d); err != nil || !d.failed {
				return err
			}
			return errStepFailed
		})
		if !errors.Is(err, errStepFailed) || !g.runs() {
			t.Errorf("got %v and a running guest: %t, want it to run when libvirt's call ends", err, g.runs())
		}
	})
}

type failsToResumeOnce struct {
	blockDevices
	failed bool
}

func (d *failsToResumeOnce) Resume() error {
	if !d.failed {
		d.failed = true
		return errTimeout
	}
	return d.blockDevices.Resume()
}

// copyingGuest has a job that has never caught up.
type copyingGuest struct{ *oneBlockJob }

func (copyingGuest) GetXMLDesc(libvirt.DomainXMLFlags) (string, error) {
	disk := strings.Replace(fileDisk("vda", "/a"), "</disk>", "<mirror type='file'/></disk>", 1)
	return "<domain><devices>" + disk + "</devices></domain>", nil
}

func TestJobIsNotCleanedUpBeforeItIsReady(t *testing.T) {
	g := copyingGuest{&oneBlockJob{info: libvirt.DomainBlockJobInfo{Cur: 1, End: 8}}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	job := blockJob{disk: "vda", cleanUp: func() { t.Error("got a cleanup") }}
	wantError(t, job.finish(ctx, func(f func(blockDevices) error) error { return f(g) }), "canceled")
}
