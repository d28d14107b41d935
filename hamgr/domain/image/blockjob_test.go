package image

import (
	"context"
	"errors"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/jobscan"
)

// oneBlockJob answers for a single block job, because libvirt's test driver has none.
type oneBlockJob struct {
	info     libvirt.DomainBlockJobInfo
	pivotErr error
	pivots   int
}

func (j *oneBlockJob) GetBlockJobInfo(string, libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error) {
	return &j.info, nil
}

func (j *oneBlockJob) BlockJobAbort(string, libvirt.DomainBlockJobAbortFlags) error {
	j.pivots++
	return j.pivotErr
}

func TestBlockJobPivotsOnlyWhenCaughtUp(t *testing.T) {
	const kind = libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY
	ready := libvirt.DomainBlockJobInfo{Type: kind, Cur: 8, End: 8}
	refused := errors.New("refused")
	for name, c := range map[string]struct {
		job     oneBlockJob
		pivots  int
		pivoted bool
		err     error
	}{
		"copying":       {job: oneBlockJob{info: libvirt.DomainBlockJobInfo{Type: kind, Cur: 1, End: 8}}},
		"caught up":     {job: oneBlockJob{info: ready}, pivots: 1, pivoted: true},
		"new writes":    {job: oneBlockJob{info: ready, pivotErr: libvirt.Error{Code: libvirt.ERR_BLOCK_COPY_ACTIVE}}, pivots: 1},
		"pivot refused": {job: oneBlockJob{info: ready, pivotErr: refused}, pivots: 1, err: refused},
		"job is gone":   {err: errBlockJobGone},
	} {
		pivoted, err := blockJob{disk: "vda", kind: kind}.pivot(&c.job)
		if pivoted != c.pivoted || !errors.Is(err, c.err) || c.job.pivots != c.pivots {
			t.Errorf("%s: got %v, %v after %d pivots, want %v, %v after %d",
				name, pivoted, err, c.job.pivots, c.pivoted, c.err, c.pivots)
		}
	}
}

// jobSteps records the steps of blockJob.begin, and lets one of them fail.
type jobSteps struct {
	running libvirt.DomainBlockJobType
	sound   bool
	blank   bool // the first start has to be repeated
	failing string
	steps   []string
}

var errStepFailed = errors.New("the step failed")

func (s *jobSteps) step(name string) error {
	s.steps = append(s.steps, name)
	if name == s.failing {
		return errStepFailed
	}
	return nil
}

func (s *jobSteps) GetBlockJobInfo(string, libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error) {
	if err := s.step("look"); err != nil {
		return nil, err
	}
	return &libvirt.DomainBlockJobInfo{Type: s.running}, nil
}

func (s *jobSteps) BlockJobAbort(_ string, flags libvirt.DomainBlockJobAbortFlags) error {
	if flags != 0 {
		return s.step("pivot")
	}
	return s.step("cancel")
}

func (s *jobSteps) Start(_ context.Context, start func() error) error {
	if err := s.step("guard"); err != nil {
		return err
	}
	if s.blank {
		s.blank = false
		return errors.Join(start(), jobscan.ErrStartAgain)
	}
	return start()
}

func (s *jobSteps) MayComplete(context.Context) (bool, error) { return s.sound, s.step("judge") }
func (s *jobSteps) Release(context.Context) error             { return s.step("release") }

func TestBlockJobContinuesOnlyWhatIsProven(t *testing.T) {
	const copying, merging = libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY, libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT

	for name, c := range map[string]struct {
		kind  libvirt.DomainBlockJobType
		guest jobSteps
		steps string
		err   error
	}{
		"no job":            {copying, jobSteps{}, "look guard start", nil},
		"another kind":      {copying, jobSteps{running: merging, failing: "start"}, "look guard start", errStepFailed},
		"no answer":         {copying, jobSteps{failing: "look"}, "look", errStepFailed},
		"a proven copy":     {copying, jobSteps{running: copying, sound: true}, "look judge", nil},
		"a proven merge":    {merging, jobSteps{running: merging, sound: true}, "look judge", nil},
		"an unproven copy":  {copying, jobSteps{running: copying}, "look judge", errBlockJobUnproven},
		"an unproven merge": {merging, jobSteps{running: merging}, "look judge release cancel guard start", nil},
		"a blank image":     {merging, jobSteps{blank: true}, "look guard start release cancel guard start", nil},
		"no verdict":        {merging, jobSteps{running: merging, failing: "judge"}, "look judge", errStepFailed},
		"no release":        {merging, jobSteps{running: merging, failing: "release"}, "look judge release", errStepFailed},
		"no cancellation": {
			merging, jobSteps{running: merging, failing: "cancel"}, "look judge release cancel", errStepFailed,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &c.guest
			withDisks := func(f func(blockDevices) error) error { return f(s) }
			err := blockJob{kind: c.kind}.begin(t.Context(), s, withDisks, func() error { return s.step("start") })
			if got := strings.Join(s.steps, " "); got != c.steps || !errors.Is(err, c.err) {
				t.Errorf("got the steps %q and %v, want %q and %v", got, err, c.steps, c.err)
			}
		})
	}
}

func TestBlockJobIsDescribedAsQEMUSeesIt(t *testing.T) {
	d := domainFromXML(t, `<devices>
<disk device='disk'><source file='/a'/><target dev='vda'/><alias name='a'/></disk>
<disk device='disk'><driver discard='unmap'/><source file='/b'/><target dev='vdb'/><alias name='b'/></disk>
<disk device='disk'><source file='/c'/><target dev='vdc'/><alias name='c'/></disk>
<disk device='disk'><source file='/d'/><target dev='vdd'/></disk></devices>`)
	drives := map[string]*driveInfo{"a": {Node: "node-a"}, "b": {Node: "node-b"}}
	for _, c := range []struct {
		job  blockJob
		want jobscan.Job
	}{
		{
			blockJob{disk: "vda", kind: libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT},
			jobscan.Job{Kind: jobscan.Merge, ID: "commit-vda", Node: "node-a"},
		},
		{
			blockJob{disk: "vdb", kind: libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY},
			jobscan.Job{Kind: jobscan.FullCopy, ID: "copy-vdb", Node: "node-b", Driver: d.Devices.Disks[1].Driver},
		},
		{job: blockJob{disk: "vdc"}},
		{job: blockJob{disk: "vdd"}},
	} {
		if got, found := c.job.describe(d, drives); got != c.want || found != (c.want.Node != "") {
			t.Errorf("%s: got %+v, %v, want %+v", c.job.disk, got, found, c.want)
		}
	}
}

func TestBlockJobIsNotStartedWithoutItsDescription(t *testing.T) {
	h := moveHost(t)
	startGuest(t, h, fileDisk("vda", "/a.raw"))
	job := blockJob{disk: "vda"}
	for guest, want := range map[string]string{"none": virt.ErrNoDomain.Error(), "mover": "virDomainQemuMonitorCommand"} {
		wantError(t, runBlockJob(t.Context(), h, guest, job), want)
	}
}

func TestUnprovenCopyTellsTheUserToStartAgain(t *testing.T) {
	s := &jobSteps{running: libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY}
	withDisks := func(f func(blockDevices) error) error { return f(s) }
	wantError(t, blockJob{kind: s.running}.begin(t.Context(), s, withDisks, nil), "run the command again")
}
