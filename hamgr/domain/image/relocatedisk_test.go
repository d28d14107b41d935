package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/inject"
)

var (
	errCopy    = errors.New("the copy has failed")
	errTimeout = errors.New("libvirt has timed out")
)

// fakeMove is a move to a file or a volume, and the guestDisk for it. libvirt's test driver has no block jobs.
type fakeMove struct {
	*testing.T
	host *virt.Host
	move apiv1.MovedDisk

	now                 diskState
	job                 func(f *fakeMove) error // runs once the copy has started
	beforePivot         func() error
	stalled, cannotStop bool
	stopDaemon          context.CancelFunc
	cleanedUp           bool // after the end of the job
}

// moveKinds names the kinds of destination. The test driver's logical volumes have no UUID, so they stand for ZFS.
var moveKinds = []string{"file", "RBD", "ZFS"}

func newFakeMove(t *testing.T, kind string) *fakeMove {
	f := &fakeMove{T: t, host: moveHost(t), move: apiv1.MovedDisk{Target: "vda", Format: "raw", Total: 512}}
	f.now = diskState{domain: domainFromXML(t, ""), run: "first", source: "/old.raw"}
	switch kind {
	case "file":
		f.move.To = t.TempDir() + "/new.raw"
	case "RBD":
		startPool(t, f.host, cephPool)
		f.move.To, f.move.Pool = "rbd://mon1,mon2:7000/rbd/new", "vms"
	default:
		startPool(t, f.host, logicalPool)
		f.move.To, f.move.Pool = "/dev/vg/new", "vg"
	}
	return f
}

// run is one call of Relocate.
func (f *fakeMove) run(job func(*fakeMove) error) error {
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	f.job, f.stopDaemon, f.move.Started = job, cancel, f.now.copyTo == f.move.To
	return (&relocation{host: f.host, guest: "mover", move: f.move, disk: f}).run(ctx)
}

func (f *fakeMove) state(context.Context) (diskState, error) {
	if f.stalled {
		return diskState{}, errTimeout
	}
	return f.now, nil
}

func (f *fakeMove) copy(_ context.Context, to newImage, _ string, beforePivot func() error) error {
	if to.source != nil {
		f.now.copyTo = SourceID(to.source)
	}
	f.beforePivot = beforePivot
	return f.job(f)
}

func (f *fakeMove) abort(context.Context) error {
	if f.cannotStop {
		return errTimeout
	}
	f.now.copyTo = ""
	return nil
}

func (f *fakeMove) cleanUp(context.Context) { f.cleanedUp = f.now.copyTo == "" }

func (f *fakeMove) pivot() error {
	if err := f.beforePivot(); err != nil {
		return err
	}
	if f.claims() > 0 {
		f.Error("the claim is still stored at the pivot")
	}
	f.now.source, f.now.copyTo = f.now.copyTo, ""
	return nil
}

func (f *fakeMove) fail() error { return errCopy }

func (f *fakeMove) interrupt() error {
	f.stopDaemon()
	return context.Canceled
}

// useElsewhere starts another guest from the new image.
func (f *fakeMove) useElsewhere() {
	disk := fileDisk("vdb", f.move.To)
	if f.move.Pool == "vms" {
		disk = `<disk type='network'><source protocol='rbd' name='rbd/new'><host name='mon1'/></source><target dev='vdb'/></disk>`
	}
	startGuest(f.T, f.host, disk)
}

// replaceFile puts another guest's file in the place of the new one.
func (f *fakeMove) replaceFile() {
	must(f.T, os.Rename(writeImage(f.T, f.move.To+".other"), f.move.To))
}

func (f *fakeMove) claims() int {
	entries, _ := os.ReadDir(claimDir(f.host))
	return len(entries)
}

const (
	deleted = "deleted, 0 claims"
	kept    = "kept, 0 claims"
	claimed = "kept, 1 claims"
)

func (f *fakeMove) want(outcome string) {
	f.Helper()
	err := lookFor(f.move.To)
	if f.move.Pool != "" {
		_, err = volumeStore{f.host, f.move.Pool}.lookup(f.Context(), f.move.To)
	}
	got := fmt.Sprintf("%s, %d claims", map[bool]string{true: "kept", false: "deleted"}[err == nil], f.claims())
	if got != outcome {
		f.Errorf("got the new image %s, want it %s", got, outcome)
	}
}

func TestNewImageIsDeletedOnlyAfterItsJobHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		job          func(f *fakeMove) error
		err, outcome string
	}{
		"success":         {(*fakeMove).pivot, "", kept},
		"failure":         {(*fakeMove).fail, "copy has failed", deleted},
		"disk is full":    {func(f *fakeMove) error { f.now.copyTo = ""; return errBlockJobGone }, "has free space", deleted},
		"daemon stops":    {(*fakeMove).interrupt, "canceled", claimed},
		"abort times out": {func(f *fakeMove) error { f.cannotStop = true; return errCopy }, "still running", claimed},
		"libvirt stalls":  {func(f *fakeMove) error { f.stalled = true; return errCopy }, "both are kept", claimed},
		"guest destroyed": {func(f *fakeMove) error { f.now = diskState{}; return errCopy }, "copy has failed", deleted},
		"image is in use": {func(f *fakeMove) error { f.useElsewhere(); return errCopy }, "copy has failed", kept},

		"pivot succeeds after its timeout": {func(f *fakeMove) error { return errors.Join(f.pivot(), errTimeout) }, "", kept},
		"user completes the job": {func(f *fakeMove) error {
			f.now.source, f.now.copyTo = f.move.To, ""
			return errBlockJobGone
		}, "", kept},
		"guest stops after the pivot, and its definition is outdated": {func(f *fakeMove) error {
			defer func() { f.now = diskState{source: "/old.raw"} }()
			return f.pivot()
		}, "may be left over", kept},
		"another job was completed": {func(f *fakeMove) error {
			f.now.source, f.now.copyTo = "/other.raw", ""
			return nil
		}, "does not use the new image", deleted},
	} {
		for _, kind := range moveKinds {
			t.Run(name+"/"+kind, func(t *testing.T) {
				f := newFakeMove(t, kind)
				wantError(t, f.run(c.job), c.err)
				f.want(c.outcome)
			})
		}
	}
}

func TestMoveKeepsAnImageThatExistsAlready(t *testing.T) {
	for _, kind := range moveKinds {
		t.Run(kind, func(t *testing.T) {
			f := newFakeMove(t, kind)
			_, err := claim{Pool: f.move.Pool}.store(f.host).create(t.Context(), f.move, f.now.domain)
			must(t, err)

			wantError(t, f.run((*fakeMove).fail), "create the new image")
			f.want(kept)
		})
	}
}

func TestMoveLeavesOtherJobsAlone(t *testing.T) {
	f := newFakeMove(t, "file")
	wantError(t, f.run(func(f *fakeMove) error { f.now.copyTo = "/other.raw"; return errCopy }), "copy has failed")
	wantError(t, f.run((*fakeMove).pivot), "already being copied to /other.raw")
	f.want(deleted)
}

func TestMoveCreatesNothingWithoutItsGuest(t *testing.T) {
	f := newFakeMove(t, "file")
	f.stalled = true
	wantError(t, f.run((*fakeMove).pivot), "timed out")
	f.stalled, f.now = false, diskState{}
	wantError(t, f.run((*fakeMove).pivot), virt.ErrNoDomain.Error())
	f.want(deleted)
}

func TestRepeatedMoveContinuesTheCopy(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile    func(f *fakeMove)
		fails        bool
		err, outcome string
	}{
		"success":       {outcome: kept},
		"failure":       {fails: true, err: "copy has failed", outcome: deleted},
		"file deleted":  {meanwhile: func(f *fakeMove) { must(f.T, os.Remove(f.move.To)) }, err: "no such file", outcome: deleted},
		"file replaced": {meanwhile: (*fakeMove).replaceFile, err: "has been replaced", outcome: kept},

		"no claim":          {meanwhile: (*fakeMove).dropClaims, outcome: kept},
		"no claim, failure": {meanwhile: (*fakeMove).dropClaims, fails: true, err: "may be left over", outcome: kept},
		"no claim, no file": {meanwhile: func(f *fakeMove) {
			f.dropClaims()
			must(f.T, os.Remove(f.move.To))
		}, err: "no such file", outcome: deleted},
		"claim cannot be withdrawn": {meanwhile: func(f *fakeMove) {
			f.dropClaims()
			writeImage(f.T, string(claim{Guest: "mover", Target: "vda", To: f.move.To}.record(f.host))+"/entry")
		}, err: "delete the record", outcome: claimed},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeMove(t, "file")
			wantError(t, f.run((*fakeMove).interrupt), "canceled")
			if c.meanwhile != nil {
				c.meanwhile(f)
			}

			job := (*fakeMove).pivot
			if c.fails {
				job = (*fakeMove).fail
			}
			wantError(t, f.run(job), c.err)
			f.want(c.outcome)
			if moved := f.now.source == f.move.To; moved != (c.err == "") {
				t.Errorf("got the guest on %s, want the new image only after a success", f.now.source)
			}
		})
	}
}

func (f *fakeMove) dropClaims() { must(f.T, os.RemoveAll(claimDir(f.host))) }

func TestMoveWorksWithoutWritingToDiskDir(t *testing.T) {
	f := newFakeMove(t, "file")
	writeImage(t, claimDir(f.host))
	wantError(t, f.run((*fakeMove).fail), "copy has failed")
	f.want(deleted)
	wantError(t, f.run((*fakeMove).pivot), "")
	f.want(kept)
}

// libvirt's test driver refuses every copy.
func TestRelocateDeletesTheFileOfARefusedCopy(t *testing.T) {
	f := newFakeMove(t, "file")
	startGuest(t, f.host, fileDisk("vda", "/old.raw"))
	wantError(t, Relocate(t.Context(), f.host, "mover", f.move, nil), "not supported")
	f.want(deleted)
}

func TestEndedCopyIsNotStartedAgain(t *testing.T) {
	if _, _, err := (newImage{}).copyArguments("raw"); !errors.Is(err, errBlockJobGone) {
		t.Errorf("got %v, want %v", err, errBlockJobGone)
	}
}

func TestStateOfARunningGuest(t *testing.T) {
	h := moveHost(t)
	d := startGuest(t, h, fileDisk("vda", "/a.raw")+fileDisk("vdb", "/b.raw"))
	run, err := virt.RunOf(d, "mover")
	must(t, err)

	disk := libvirtDisk{host: h, guest: "mover", target: "vda"}
	got, err := disk.state(t.Context())
	must(t, err)
	if want := (diskState{domain: got.domain, run: run.ID, source: "/a.raw"}); got != want || got.domain == nil {
		t.Errorf("got %+v, want %+v", got, want)
	}
	wantError(t, disk.abort(t.Context()), "not supported")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got, err := disk.state(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %+v and %v without an answer, want a cancellation", got, err)
	}
}

func TestMirrorWithoutASourceHasNoDestination(t *testing.T) {
	d := domainFromXML(t, `<devices><disk type='file'><source file='/a'/><target dev='vda'/><mirror job='copy'/></disk></devices>`)
	d.Devices.Disks[0].Mirror.Source = nil
	if got, want := stateOfDisk(d, "vda"), (diskState{domain: d, source: "/a"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTimeoutDoesNotMeanThatThereIsNoJob(t *testing.T) {
	for code, want := range map[libvirt.ErrorNumber]bool{
		libvirt.ERR_OPERATION_INVALID: true, libvirt.ERR_INVALID_ARG: true, libvirt.ERR_OPERATION_TIMEOUT: false,
	} {
		if got := meansNoJob(libvirt.Error{Code: code}); got != want {
			t.Errorf("code %d: got %v, want %v", code, got, want)
		}
	}
}

func TestLibvirtFormatsANewFile(t *testing.T) {
	got, flags, err := newImage{source: fileSource("/new")}.copyArguments("qcow2")
	must(t, err)
	if flags != libvirt.DOMAIN_BLOCK_COPY_TRANSIENT_JOB || !strings.Contains(got, `type="qcow2"`) {
		t.Errorf("got %s with the flags %b, want a qcow2 image that is not reused", got, flags)
	}
}

func TestDamagedClaimIsWithdrawnBeforeThePivot(t *testing.T) {
	f := newFakeMove(t, "file")
	wantError(t, f.run((*fakeMove).interrupt), "canceled")
	writeImage(t, string(claim{Guest: "mover", Target: "vda", To: f.move.To}.record(f.host)))
	wantError(t, f.run((*fakeMove).pivot), "")
	f.want(kept)
}

func TestUnclaimedCopyToAVolumeIsCompleted(t *testing.T) {
	f := newFakeMove(t, "RBD")
	f.now.copyTo = f.move.To
	wantError(t, f.run((*fakeMove).pivot), "")
	if f.now.source != f.move.To {
		t.Errorf("got the guest on %s, want %s", f.now.source, f.move.To)
	}
}

func TestPivotIsVerifiedEvenIfTheDaemonStops(t *testing.T) {
	f := newFakeMove(t, "RBD")
	wantError(t, f.run(func(f *fakeMove) error {
		defer f.stopDaemon()
		defer func() { f.stalled = true }()
		return f.pivot()
	}), "both are kept")
	f.want(kept)
}

func TestAnotherJobIsNotAborted(t *testing.T) {
	f := newFakeMove(t, "file")
	f.now.copyTo = "/other.raw"
	got, err := (&relocation{move: f.move, disk: f}).stopCopy(t.Context())
	if got.copyTo != "/other.raw" || err != nil {
		t.Errorf("got %+v and %v, want the other job to continue", got, err)
	}
}

// A claim that has its name but counts as not stored would survive the pivot.
func TestClaimThatIsNotDurableIsWithdrawn(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		f := newFakeMove(t, "file")
		f.host.Images.Own = realTempDir(t)
		calls.failing(t, inject.Call{Name: "flush", Path: claimDir(f.host)}, func() {
			wantError(t, f.run((*fakeMove).pivot), "")
		})
		f.want(kept)
	})
}
