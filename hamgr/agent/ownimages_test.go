package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

// leftImage is the host h1 with the image of web1, which has moved to h2.
type leftImage struct {
	*bench
	cluster       *clustertest.Stub
	path, problem string
}

var onReplica = guestXML("web1", oldUUID, 65536, fileDisk("/disks/web1/4/vda.raw"))

func (l *leftImage) Definition(context.Context, string) (string, error) {
	if l.away {
		return "", errors.New("no route to host")
	}
	return onReplica, nil
}

func newLeftImage(t *testing.T) *leftImage {
	l := &leftImage{bench: newBench(t), path: filepath.Join(t.TempDir(), "web1.raw")}
	l.cluster = &clustertest.Stub{Current: core.State{Nodes: map[string]core.Node{"h1": {Name: "h1"}, "h2": {Name: "h2"}}}}
	n := l.a.node
	n.Cluster, n.DiskDir, n.Libvirt.Log = l.cluster, n.Libvirt.Images.Own, n.Log
	n.Host = func(core.Node) hosts.Host { return hoststest.Local(l) }
	n.ReportProblem = func(_, problem string) { l.problem = problem }
	l.protect(func(*core.Protection) {})

	l.must(os.WriteFile(l.path, []byte("data"), 0o600))
	l.define(fileDisk(l.path))
	info, err := n.Libvirt.Inspect(t.Context(), "web1")
	l.must(err)
	n.RecordOwn(t.Context(), info, []image.Disk{{Target: "vda", Image: image.Image{Path: l.path, Format: "raw"}}})
	return l
}

func (l *leftImage) protect(change func(*core.Protection)) {
	p := core.Protection{
		Order: core.Order{Domain: "web1", UUID: oldUUID},
		Owner: core.Owner{Primary: "h2", Phase: core.Solo, Generation: 5, DisksSince: 1},
	}
	change(&p)
	l.cluster.Current.Protections = map[string]core.Protection{"web1": p}
}

func (l *leftImage) unprotect(change func(*core.Ended)) {
	e := core.Ended{UUID: oldUUID, Primary: "h2", Generation: 5, DisksSince: 1}
	change(&e)
	l.cluster.Current.Protections, l.cluster.Current.Ended = nil, map[string]core.Ended{"web1": e}
}

func (l *leftImage) wantAside(want bool) {
	l.Helper()
	l.must(l.a.tendOwnImages(l.Context(), oldUUID, &ownGuest{problem: l.problem}))
	l.a.work.Wait() // The examination reads the record, which the test may break next.
	if _, err := os.Stat(l.path); (err != nil) != want {
		l.Fatalf("got %v for the image's name, want it to be set aside: %t", err, want)
	}
}

func (l *leftImage) wantDeletable(want apiv1.Deletable) {
	l.Helper()
	record, err := image.LoadOwn(l.a.node.Libvirt, oldUUID)
	l.must(err)
	got := l.a.setAsideImages(l.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, record, l.cluster.Current)
	if len(got) != 1 || got[0].Deletable != want || got[0].Bytes == 0 || got[0].Original != l.path {
		l.Errorf("got %+v, want one image with its size and the answer %s", got, want)
	}
}

func TestImageKeepsItsNameWhileTheGuestMayNeedIt(t *testing.T) {
	protection := func(change func(*core.Protection)) func(*leftImage) {
		return func(l *leftImage) { l.protect(change) }
	}
	ended := func(change func(*core.Ended)) func(*leftImage) { return func(l *leftImage) { l.unprotect(change) } }
	for name, change := range map[string]func(*leftImage){
		"it is here":                  protection(func(p *core.Protection) { p.Primary = "h1" }),
		"its move may be taken back":  protection(func(p *core.Protection) { p.Phase, p.Former = core.Recovering, "h1" }),
		"it is lost":                  protection(func(p *core.Protection) { p.Phase = core.Lost }),
		"this copy has diverged":      protection(func(p *core.Protection) { p.Diverged = []string{"h1"} }),
		"this copy runs isolated":     protection(func(p *core.Protection) { p.Copies = []string{"h1"} }),
		"another guest has its name":  protection(func(p *core.Protection) { p.UUID = newUUID }),
		"its host is unreachable":     func(l *leftImage) { l.away = true },
		"it was lost and unprotected": ended(func(e *core.Ended) { e.Lost = true }),
		"it was started from it":      ended(func(e *core.Ended) { e.DisksSince = 6 }),
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			change(l)
			l.wantAside(false)
		})
	}
}

func TestImageIsSetAsideAlsoAfterTheProtection(t *testing.T) {
	l := newLeftImage(t)
	l.unprotect(func(*core.Ended) {})
	l.wantAside(true)
	l.wantDeletable(apiv1.DeletableYes)
}

func TestImageOfALostGuestGetsItsNameBackAfterTheProtection(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	l.protect(func(p *core.Protection) { p.Phase = core.Lost })
	l.wantDeletable(apiv1.DeletableNo)
	l.unprotect(func(e *core.Ended) { e.Lost = true })
	l.wantAside(false)
}

func TestKeepOlderGivesTheNameBack(t *testing.T) {
	l := newLeftImage(t)
	close(l.a.ready)
	l.wantAside(true)
	l.must(errorOf(l.a.Disks(t.Context(), "web1", &apiv1.DisksRequest{KeepOlder: true})))
	l.must(errorOf(os.Stat(l.path)))
}

func TestImageBelowAnOverlayIsNotDeletable(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	l.wantDeletable(apiv1.DeletableYes)

	dir := filepath.Join(l.a.node.DiskDir, "web1."+oldUUID, "6")
	l.must(os.MkdirAll(dir, 0o700))
	l.must(storage.Record(dir, "vda.own.qcow2"))
	f, err := os.Create(dir + "/vda.own.qcow2")
	l.must(err)
	w, err := qcow2.NewWriter(f, 1<<20, l.path+".hamgr-base")
	l.must(err)
	l.must(errors.Join(w.Close(), f.Close()))
	l.wantDeletable(apiv1.DeletableNo)
	l.unprotect(func(e *core.Ended) { e.Lost = true })
	l.wantAside(true)
}

func TestImageThatAMergeMustNotOverwriteIsNoBase(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"":                                  func(*core.Protection) {},
		"it has booted from a stale copy":   func(p *core.Protection) { p.DisksSince = 4 },
		"this host has its newest disks":    func(p *core.Protection) { p.Newest = "h1" },
		"another disk has taken the target": func(p *core.Protection) { p.Origins = map[string]core.Origin{"vda": {Path: "/new"}} },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.protect(change)
			bases, err := l.a.node.OwnBases(t.Context(), "web1", oldUUID, onReplica)
			if usable := name == ""; (len(bases) == 1) != usable || (err == nil) != usable {
				t.Errorf("got %+v and %v, want a base: %t", bases, err, usable)
			}
			l.wantAside(true)
			if name != "" {
				l.wantDeletable(apiv1.DeletableMaybe)
			}
		})
	}
}

func TestRestoreOverTheNameIsReported(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	l.must(os.WriteFile(l.path, []byte("backup"), 0o600))
	l.wantAside(false)
	if !strings.Contains(l.problem, "has no effect") {
		t.Errorf("got the problem %q, want the restore to be reported", l.problem)
	}
	l.must(os.Remove(l.path))
	l.wantAside(true)
	if l.problem != "" {
		t.Errorf("got the problem %q, want none", l.problem)
	}
}

func TestCopyOfAnUndefinedGuestIsListed(t *testing.T) {
	l := newLeftImage(t)
	file := filepath.Join(l.a.node.DiskDir, "web1."+oldUUID, "4", "vda.raw")
	l.must(os.MkdirAll(filepath.Dir(file), 0o700))
	l.must(errors.Join(storage.Record(filepath.Dir(file), "vda.raw"), os.WriteFile(file, []byte("data"), 0o600)))
	want := func(answers ...apiv1.Deletable) {
		t.Helper()
		got, err := l.a.unusedCopies(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.cluster.Current)
		l.must(err)
		if len(got) != len(answers) || len(got) > 0 && (got[0].Deletable != answers[0] || got[0].Bytes == 0) {
			t.Errorf("got %+v, want the answers %v", got, answers)
		}
	}

	l.define(fileDisk(file))
	l.unprotect(func(*core.Ended) {})
	want(apiv1.DeletableYes)
	l.unprotect(func(e *core.Ended) { e.Primary = "h1" })
	want()
	l.clear()
	want(apiv1.DeletableMaybe)
}

func TestImageIsComparedWithTheNoteOfItsShutdown(t *testing.T) {
	n, path := newAgent(t).node, filepath.Join(t.TempDir(), "web1.raw")
	check.Must(t, os.WriteFile(path, []byte("data"), 0o600))
	v, err := image.VersionAt(path)
	check.Must(t, errors.Join(err, durable.Record[any](n.NoteOf("images", oldUUID)).Store(map[string]any{
		"certain": true, "images": []map[string]any{{"target": "vda", "inode": v.Inode, "size": v.Size, "written_ns": v.Modified}},
	})))
	for target, want := range map[string]bool{"vda": true, "vdb": false} {
		if got := n.UnchangedSinceShutdown(oldUUID, target, path); got != want {
			t.Errorf("%s: got unchanged = %t, want %t", target, got, want)
		}
	}
}
