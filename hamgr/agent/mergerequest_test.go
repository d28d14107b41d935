package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// returnedGuest returns a host whose guest runs from an overlay on its own image, and is no longer protected. libvirt's
// test driver has no block jobs, so each merge fails.
func returnedGuest(t *testing.T) *leftImage {
	l := newLeftImage(t)
	close(l.a.ready)
	l.wantAside(true)
	l.define(strings.Replace(fileDisk(l.addOverlay()), `"raw"`, `"qcow2"`, 1))
	l.must(l.a.node.Libvirt.StartDomain(t.Context(), "web1", 0, nil))
	l.unprotect(func(e *core.Ended) { e.Primary = "h1" })
	return l
}

func TestMergeTakesNoDestination(t *testing.T) {
	for _, q := range []apiv1.DiskMoveRequest{{Dir: "/pool"}, {Disk: "vda"}, {Format: "raw"}, {Decrypt: true}} {
		q.Merge = true
		if _, err := readyAgent(t, nil).MoveDisks(t.Context(), "web1", q); apiv1.AsError(err).Code != apiv1.CodeBadRequest {
			t.Errorf("%+v: got %v, want a bad request", q, err)
		}
	}
}

func TestProtectedGuestIsToldHowToMoveItsDisks(t *testing.T) {
	l := returnedGuest(t)
	l.protect(func(p *core.Protection) { p.Primary, p.Phase = "h1", core.Protected })
	for want, q := range map[string]apiv1.DiskMoveRequest{"hamgr disks web1 --merge": {Merge: true}, "hamgr solo web1": {Dir: "/pool"}} {
		if _, err := l.a.MoveDisks(t.Context(), "web1", q); err == nil || !strings.Contains(apiv1.AsError(err).Advice, want) {
			t.Errorf("got %v, want the advice %q", err, want)
		}
	}
}

func TestMergeIsPlannedAndThenStarted(t *testing.T) {
	l := returnedGuest(t)
	m, err := l.a.MoveDisks(t.Context(), "web1", apiv1.DiskMoveRequest{Merge: true, Plan: true})
	if err != nil || len(m.Disks) != 1 || m.Disks[0].To != l.path || len(l.a.moves.All()) > 0 {
		t.Fatalf("got %+v and %v, want only a plan that ends in %s", m, err, l.path)
	}
	if _, err := l.a.MoveDisks(t.Context(), "missing", apiv1.DiskMoveRequest{Merge: true}); !strings.Contains(fmt.Sprint(err), virt.ErrNoDomain.Error()) {
		t.Errorf("got %v for a guest that does not exist, want %v", err, virt.ErrNoDomain)
	}

	_, _ = l.a.MoveDisks(t.Context(), "web1", apiv1.DiskMoveRequest{Merge: true}) // The job may have failed already.
	job := l.a.moves.All()[0]
	check.Receive(t, job.Done(), "the merge ends")
	if _, _, err := job.Result(); !strings.Contains(fmt.Sprint(err), "merge disk vda into "+l.path) {
		t.Errorf("got %v, want the failure of a merge", err)
	}
}

func TestRequestedMergeSucceedsOnlyWithoutOverlays(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*leftImage)
		want    string
	}{
		"it is merged": {func(l *leftImage) {
			l.clear()
			l.define(fileDisk(l.path))
		}, "<nil>"},
		"it has stopped":  {func(l *leftImage) { l.must(l.a.node.Libvirt.Destroy(t.Context(), "web1")) }, "is still an overlay"},
		"it is undefined": {func(l *leftImage) { l.clear() }, virt.ErrNoDomain.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			l := returnedGuest(t)
			c.prepare(l)
			job, err := l.a.moves.Start(t.Context(), jobs.Spec{Guest: "web1"}, move{}, l.a.mergeOnRequest)
			l.must(err)
			check.Receive(t, job.Done(), "the merge ends")
			if _, _, err := job.Result(); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestAutomaticMergeYieldsToAMove(t *testing.T) {
	l := returnedGuest(t)
	if err := l.a.mergeOverlay(t.Context(), "web1", oldUUID, func() {}); !strings.Contains(fmt.Sprint(err), "merge disk vda into") {
		t.Errorf("got %v, want the failure of a merge", err)
	}
	l.must(errorOf(l.a.moves.Start(t.Context(), jobs.Spec{Guest: "web1"}, move{}, func(ctx context.Context, _ *moveJob) error {
		return wait.Sleep(ctx, check.Patience)
	})))
	if err := l.a.mergeOverlay(t.Context(), "web1", oldUUID, func() {}); strings.Contains(fmt.Sprint(err), "merge disk vda into") {
		t.Errorf("got %v during a move, want no attempt", err)
	}
}

func TestImageIsSetAsideBeforeADiskIsMovedToItsName(t *testing.T) {
	for _, plan := range []bool{true, false} {
		t.Run(fmt.Sprint("plan ", plan), func(t *testing.T) {
			l := newLeftImage(t)
			close(l.a.ready)
			l.addCopy("vda.raw", nil)
			l.unprotect(func(e *core.Ended) { e.Primary = "h1" })
			if _, err := l.a.MoveDisks(t.Context(), "web1", apiv1.DiskMoveRequest{Dir: l.path + ".missing", Plan: plan}); l.isAside() == plan {
				t.Errorf("got aside = %t (%v), want %t", l.isAside(), err, !plan)
			}
		})
	}
}

func TestProgressBelongsToItsDisk(t *testing.T) {
	disks := []apiv1.MovedDisk{{Target: "vda"}, {Target: "vdb"}}
	job, err := newAgent(t).moves.Start(t.Context(), jobs.Spec{}, move{disks: disks}, func(_ context.Context, job *moveJob) error {
		setProgress(job, "vdb", 1, 2)
		setProgress(job, "attached since", 3, 4)
		return nil
	})
	check.Must(t, err)
	check.Receive(t, job.Done(), "the job ends")
	want := []apiv1.MovedDisk{{Target: "vda"}, {Target: "vdb", Copied: 1, Total: 2}}
	if got := job.State().disks; !slices.Equal(got, want) || disks[1].Total != 0 {
		t.Errorf("got %+v and the earlier answer %+v, want %+v and that unchanged", got, disks, want)
	}
}

func TestInterruptedMergesAreSettledWithOneWarningForEachFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}})
		log, notes := captureLog(a), a.node.Libvirt.Images.Own+"/merges"
		a.node.DiskDir = a.node.Libvirt.Images.Own
		check.Must(t, os.WriteFile(notes, nil, 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if a.settleMerges(ctx); log.Len() > 0 {
			t.Errorf("got %q from a daemon that stops, want no warning", log)
		}

		ctx, cancel = context.WithCancel(t.Context())
		a.work.Go(func() { a.mergeOverlays(ctx) })
		for _, change := range []func() error{func() error { return os.Remove(notes) }, func() error { return os.WriteFile(notes, nil, 0o600) }} {
			time.Sleep(mergeEvery * 9 / 4)
			check.Must(t, change())
		}
		time.Sleep(mergeEvery * 9 / 4)
		cancel()
		a.work.Wait()
		if got := strings.Count(log.String(), "could not end an interrupted merge"); got != 2 {
			t.Errorf("got the log %q, want two warnings", log)
		}
	})
}

func TestKeepOlderRefusesAnImageThatIsPartlyMerged(t *testing.T) {
	l := newLeftImage(t)
	close(l.a.ready)
	l.wantAside(true)
	l.editImage(func(o *image.Own) { o.Mixed = true })
	if _, err := l.a.Disks(t.Context(), "web1", &apiv1.DisksRequest{KeepOlder: true}); !strings.Contains(fmt.Sprint(err), "unfinished") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestMoveCopiesOnlyImagesThatCannotBeBases(t *testing.T) {
	for _, unfit := range []string{"", "it is encrypted"} {
		t.Run(unfit, func(t *testing.T) {
			l := newLeftImage(t)
			close(l.a.ready)
			l.editImage(func(o *image.Own) { o.Unfit = unfit })
			if m, err := l.a.PreviewMove(t.Context(), "web1", "h2"); m.OwnImages != (unfit != "") || err != nil {
				t.Errorf("got %+v and %v, want a copy: %t", m, err, unfit != "")
			}
		})
	}
}

func TestPreviewRecognizesADeviceInAStoragePool(t *testing.T) {
	for path, want := range map[string]bool{"/dev/zvol/tank/web1": true, "/tank/web1.luks": false} {
		t.Run(path, func(t *testing.T) {
			l := newLeftImage(t)
			close(l.a.ready)
			l.define(`<disk type="volume" device="disk"><source pool="tank" volume="web1"/><target dev="vda"/></disk>`)
			l.editImage(func(o *image.Own) { o.Path, o.Source, o.Unfit = path, "tank/web1", "no overlay can lie on it" })
			if m, err := l.a.PreviewMove(t.Context(), "web1", "h2"); !m.OwnImages || m.FromDevice != want || err != nil {
				t.Errorf("got %+v and %v, want a copy, and a device: %t", m, err, want)
			}
		})
	}
}

func TestWhichOverlaysAreReported(t *testing.T) {
	phase := func(primary string, phase core.Phase) func(*leftImage) {
		return func(l *leftImage) { l.protect(func(p *core.Protection) { p.Primary, p.Phase = primary, phase }) }
	}
	stop := func(l *leftImage) { l.must(l.a.node.Libvirt.Destroy(t.Context(), "web1")) }
	for name, c := range map[string]struct {
		first, then func(*leftImage) // before each of two rounds
		want        []string
	}{
		"protected":            {first: phase("h1", core.Protected), want: []string{"--merge", "--merge"}},
		"about to be merged":   {first: phase("h1", core.Syncing)},
		"protected elsewhere":  {first: phase("h2", core.Protected)},
		"unprotected":          {first: func(*leftImage) {}},
		"unprotected, and off": {first: stop, want: []string{"virsh start", "virsh start"}},
		"protected, and off":   {first: func(l *leftImage) { stop(l); phase("h1", core.Off)(l) }},
		"undefined":            {first: stop, then: func(l *leftImage) { l.clear() }, want: []string{"virsh start", ""}},
		"libvirt is not there": {first: stop, then: func(l *leftImage) { l.a.node.Libvirt.Close() }, want: []string{"virsh start"}},
		"a namesake's protection": {first: func(l *leftImage) {
			l.protect(func(p *core.Protection) { p.Primary, p.Phase, p.UUID = "h1", core.Protected, newUUID })
		}},
		"a namesake's definition": {first: func(l *leftImage) {
			l.clear()
			l.must(l.a.node.Libvirt.Define(t.Context(), guestXML("web1", newUUID, 65536, fileDisk(l.addOverlay()))))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			l := returnedGuest(t)
			var got []string
			l.a.node.ReportProblem = func(_, problem string) { got = append(got, problem) }
			c.first(l)
			l.a.told = l.cluster.Current
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), overlayWatchInterval*5/2)
				defer cancel()
				if c.then != nil {
					time.AfterFunc(overlayWatchInterval*3/2, func() { c.then(l) })
				}
				l.a.watchOverlays(ctx)
			})
			if !slices.EqualFunc(got, c.want, func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }) {
				t.Errorf("got the reports %q, want %q", got, c.want)
			}
		})
	}
}

func TestOverlaysAreNotWatchedIfNobodyListens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if newAgent(t).watchOverlays(ctx); ctx.Err() != nil {
			t.Error("got a watch, want none")
		}
	})
}

func TestRunResumesGuestsAndWatchesTheirImages(t *testing.T) {
	if !onOwnHost(t) { // Run removes the network devices of earlier daemons.
		return
	}
	authority, err := identity.NewAuthority("test")
	check.Must(t, err)
	id, err := authority.Identity("h1", netip.MustParseAddr("127.0.0.1"))
	check.Must(t, err)
	a := New(node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		Endpoint: &transport.Endpoint{Addr: "127.0.0.1", Identity: id}, ReportProblem: func(string, string) {},
	}, &clustertest.Stub{Current: core.State{Index: 1}}))

	b := newBench(t)
	h := b.a.node.Libvirt
	b.define("")
	b.must(h.WithDomain(t.Context(), "web1", "pause for a merge", func(d *libvirt.Domain) error {
		return errors.Join(d.Create(), d.Suspend(), d.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT,
			`<restraints paused="true"/>`, "hamgr-restraints", "urn:hamgr:restraints:1", libvirt.DOMAIN_AFFECT_LIVE))
	}))

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { check.Send(t, ended, a.Run(ctx, h), "Run's result is delivered") }()
	check.Until(t, "the guest runs again", func() bool {
		info, err := h.Inspect(ctx, "web1")
		return err == nil && info.Running() && !info.Paused()
	})
	check.Until(t, "its images are watched, and the loops for stopped guests run", func() bool {
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		for _, loop := range []string{
			"watchOverlays", "watchOwnImages", "removeStandIns", "copyOffGuests", "watchSharedImages", "CleanStored", "settleSnapshots",
		} {
			if !bytes.Contains(stacks, []byte("."+loop+"(")) {
				return false
			}
		}
		return true
	})
	cancel()
	check.Must(t, check.Receive(t, ended, "Run returns"))
	_, err = a.snapshots.Start(ctx, jobs.Spec{}, apiv1.SnapshotChange{}, func(context.Context, *snapshotJob) error { return nil })
	if !errors.Is(err, jobs.ErrClosed) {
		t.Errorf("got %v for a change of a snapshot after Run, want %v", err, jobs.ErrClosed)
	}
}
