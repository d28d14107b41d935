package image

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/inject"
)

func (f *fakeMove) sweep(moving bool) error {
	return removeAbandoned(f.Context(), f.host, func(string) bool { return moving }, func(claim) guestDisk { return f })
}

func TestLaterDaemonDeletesOnlyTheImageOfAnEndedJob(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile    func(f *fakeMove)
		moving       bool
		err, outcome string
	}{
		"job has ended":     {meanwhile: func(*fakeMove) {}, outcome: deleted},
		"move is running":   {meanwhile: func(*fakeMove) {}, moving: true, outcome: claimed},
		"job is running":    {meanwhile: func(f *fakeMove) { f.now.copyTo = f.move.To }, outcome: claimed},
		"libvirt stalls":    {meanwhile: func(f *fakeMove) { f.stalled = true }, err: "timed out", outcome: claimed},
		"image is in use":   {meanwhile: (*fakeMove).useElsewhere, outcome: kept},
		"guest restarted":   {meanwhile: func(f *fakeMove) { f.now.run = "second" }, err: "may be left over", outcome: kept},
		"disk was detached": {meanwhile: func(f *fakeMove) { f.now.source = "" }, err: "may be left over", outcome: kept},
	} {
		for _, kind := range []string{"file", "RBD"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				f := interruptedMove(t, kind)
				c.meanwhile(f)
				wantError(t, f.sweep(c.moving), c.err)
				f.want(c.outcome)
			})
		}
	}
}

// interruptedMove returns a move whose job has ended while no daemon was running.
func interruptedMove(t *testing.T, kind string) *fakeMove {
	f := newFakeMove(t, kind)
	wantError(t, f.run((*fakeMove).interrupt), "canceled")
	f.now.copyTo = ""
	return f
}

func TestLaterDaemonKeepsWhatItCannotIdentify(t *testing.T) {
	t.Run("replaced file", func(t *testing.T) {
		f := interruptedMove(t, "file")
		f.replaceFile()
		must(t, f.sweep(false))
		f.want(kept)
	})

	t.Run("volume without an ID", func(t *testing.T) {
		f := interruptedMove(t, "ZFS")
		wantError(t, f.sweep(false), "may be left over")
		f.want(kept)
	})

	t.Run("unreachable pool", func(t *testing.T) {
		f := newFakeMove(t, "file")
		pool := startPool(t, f.host, cephPool)
		f.move.To, f.move.Pool = "rbd://mon1,mon2:7000/rbd/new", "vms"
		wantError(t, f.run(func(*fakeMove) error { must(t, pool.Destroy()); return errCopy }), "will be deleted later")
		wantError(t, f.sweep(false), "will be deleted later")

		must(t, pool.Create(0))
		must(t, f.sweep(false))
		f.want(deleted)
	})
}

func TestRemoveAbandonedReportsOnlyUnreadableClaims(t *testing.T) {
	h, idle := moveHost(t), func(string) bool { return false }
	must(t, RemoveAbandoned(t.Context(), h, idle))

	writeImage(t, claimDir(h)+"/damaged")
	wantError(t, RemoveAbandoned(t.Context(), h, idle), "invalid character")
}

func TestClaimWithoutARunProvesNothing(t *testing.T) {
	for run, want := range map[string]bool{"first": true, "": false} {
		c := claim{Run: run, From: "/old.raw", ID: storageid.ID{Name: "rbd://m/vms/a", Label: "vms/a"}}
		if got := c.provesUnused(diskState{run: run, source: "/old.raw"}); got != want {
			t.Errorf("the run %q: got %v, want %v", run, got, want)
		}
	}
}

func TestClaimStaysWhileItsUsersAreUnknown(t *testing.T) {
	f := interruptedMove(t, "file")
	f.host.Close()
	wantError(t, f.sweep(false), "is in use")
	f.want(claimed)
}

func TestDamagedClaimDoesNotHideTheOthers(t *testing.T) {
	f := interruptedMove(t, "file")
	damaged := writeImage(t, claimDir(f.host)+"/0")
	wantError(t, f.sweep(false), "invalid character")
	must(t, os.Remove(damaged))
	f.want(deleted)
}

func TestUnreadableClaimDirectoryIsReported(t *testing.T) {
	f := newFakeMove(t, "file")
	writeImage(t, claimDir(f.host))
	wantError(t, f.sweep(false), "not a directory")
}

func TestDamagedClaimIsNotAskedAbout(t *testing.T) {
	h := moveHost(t)
	writeImage(t, claimDir(h)+"/damaged")
	err := removeAbandoned(t.Context(), h, func(string) bool { return false }, func(c claim) guestDisk {
		t.Fatalf("got a question about %+v, want none", c)
		return nil
	})
	wantError(t, err, "invalid character")
}

func TestClaimStaysUntilItsImageIsDeleted(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		f := interruptedMove(t, "file")
		calls.failing(t, inject.Call{Name: "remove", Path: f.move.To}, func() {
			wantError(t, f.sweep(false), "delete "+f.move.To)
		})
		f.want(claimed)

		must(t, f.sweep(false))
		f.want(deleted)
	})
}

func TestFileThatLibvirtCreatedIsReportedOnce(t *testing.T) {
	f := newFakeMove(t, "file")
	c := claim{Guest: "mover", Target: "vda", To: writeImage(t, f.move.To)}
	must(t, c.record(f.host).Store(c))

	wantError(t, f.sweep(false), "may be left over")
	f.want(kept)
}

func TestEntriesThatAreNoClaimsAreSkipped(t *testing.T) {
	for name, create := range map[string]func(dir string) error{
		"a claim that is being written": func(dir string) error { return os.WriteFile(dir+"/.a.new1", []byte("{"), 0o600) },
		"a claim that has just gone":    func(dir string) error { return os.Symlink("missing", dir+"/a") },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeMove(t, "file")
			must(t, os.Mkdir(claimDir(f.host), 0o700))
			must(t, create(claimDir(f.host)))
			f.stalled = true // Any question about a disk would fail.
			wantError(t, f.sweep(false), "")
		})
	}
}
