package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// An image on the network keeps its name, so the guest's host may have given that to a new one.
func TestNetworkImageThatTheGuestUsesAgainIsNotDeletable(t *testing.T) {
	const rbd = "rbd://mon1/vms/web1"
	for name, c := range map[string]struct {
		newest      string
		err         error
		unprotected bool
		want        apiv1.Deletable
	}{
		"it runs from a copy":     {newest: "/disks/web1/4/vda.raw", want: apiv1.DeletableYes},
		"it uses that name":       {newest: rbd, want: apiv1.DeletableNo},
		"it does so unprotected":  {newest: rbd, unprotected: true, want: apiv1.DeletableNo},
		"its host does not reply": {err: errors.New("no route to host"), want: apiv1.DeletableUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			if c.unprotected {
				l.unprotect(func(*core.Ended) {})
			}
			l.a.node.Host = func(core.Node) hosts.Host {
				return hosts.Host{Disks: func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
					return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: c.newest}}}, c.err
				}}
			}
			o := image.Own{Target: "vda", Path: rbd, Aside: rbd, IsAside: true, Shared: true, Timeline: 1}
			got, why := l.a.judgeSetAside(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, o, l.cluster.Current)
			if got != c.want {
				t.Errorf("got %s (%s), want %s", got, why, c.want)
			}
		})
	}
}

func TestOnlyTheFilesOfACopyAreOffered(t *testing.T) {
	l := newLeftImage(t)
	l.unprotect(func(*core.Ended) {})
	dir := filepath.Join(l.a.node.DiskDir, "web1."+oldUUID, "4")
	l.must(os.MkdirAll(dir, 0o700))
	l.must(errors.Join(storage.Record(dir, "vda.raw"),
		os.WriteFile(dir+"/vda.raw", []byte("data"), 0o600), os.WriteFile(dir+"/vda-clone.raw", nil, 0o600)))

	got, err := l.a.unusedCopies(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.cluster.Current)
	if err != nil || len(got) != 1 || !slices.Equal(got[0].Paths, []string{dir + "/vda.raw"}) {
		t.Errorf("got %+v and %v, want only hamgr's file", got, err)
	}
	if note := (apiv1.KeptDisks{Domain: "web1", Dir: dir}).String(); strings.Contains(note, dir) {
		t.Errorf("got the note %q, want it not to name the directory", note)
	}
}

func TestDisksOfACopyPrecedeItsOtherFiles(t *testing.T) {
	c := diskstore.Copy{}
	c.Dir = "/4"
	if got := filesOfCopy(c); !slices.Equal(got, []string{"/4"}) {
		t.Errorf("got %q for unknown files, want the directory", got)
	}
	c.Info.Files = []string{"/4/hello", "/4/vda.raw"}
	if got, want := filesOfCopy(c), []string{"/4/vda.raw", "/4/hello"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestImageThatARollbackHasReplacedIsListed(t *testing.T) {
	for name, c := range map[string]struct {
		prepare     func(l *leftImage, replaced string)
		guest, want string
	}{
		"it is unused":       {prepare: func(*leftImage, string) {}, guest: "web1", want: "h1 web1 replaced maybe web1.raw.old"},
		"another guest":      {prepare: func(*leftImage, string) {}, guest: "web2"},
		"it was deleted":     {prepare: func(l *leftImage, replaced string) { l.must(os.Remove(replaced)) }},
		"a guest uses it":    {prepare: func(l *leftImage, replaced string) { l.define(fileDisk(replaced)) }},
		"libvirt is missing": {prepare: func(l *leftImage, _ string) { l.a.node.Libvirt.Close() }, want: "h1 web1 replaced unknown web1.raw.old"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			close(l.a.ready)
			replaced := definition.ReplacedImage{Guest: "former-name", UUID: oldUUID, Path: l.path + ".old", Original: l.path}
			record := durable.Record[[]definition.ReplacedImage](definition.KeepDir(l.a.node.DataDir) + "/web1/images.json")
			l.must(errors.Join(record.Store([]definition.ReplacedImage{replaced}), os.WriteFile(replaced.Path, nil, 0o600)))
			c.prepare(l, replaced.Path)
			if got, err := l.listUnused(c.guest); strings.Join(got, ", ") != c.want || err != nil {
				t.Errorf("got %q and %v, want %q", got, err, c.want)
			}
		})
	}
}

func (l *leftImage) setOrigins(primary string, origins map[string]core.Origin) {
	l.protect(func(p *core.Protection) { p.Primary, p.Origins = primary, origins })
}

func TestImageIsRetiredByAMoveOnAnotherHost(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	own, err := image.OwnImages(l.a.node.Libvirt, oldUUID)
	l.must(err)
	for origin, want := range map[core.Origin]string{
		{Path: l.path, Host: "h1"}:                    "yes: it is outdated, but the guest can return",
		{Path: l.path, Host: "h2"}:                    "yes: it is outdated; ",
		{Path: l.path, Host: "h1", Retired: true}:     "yes: it is outdated; ",
		{Path: "/new", Host: "h2", MovedFrom: l.path}: "yes: it is outdated; ",
		{Path: "/new", Host: "h2", MovedFrom: "/old"}: "maybe: disk vda has had another image",
		{Path: "/new", Host: "h2"}:                    "maybe: disk vda has had another image",
	} {
		l.setOrigins("h2", map[string]core.Origin{"vda": origin})
		answer, why := l.a.judgeSetAside(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, own["vda"], l.cluster.Current)
		if got := string(answer) + ": " + why; !strings.HasPrefix(got, want) {
			t.Errorf("%+v: got %q, want %q", origin, got, want)
		}
	}

	for name, change := range map[string]func(*image.Own){
		"it is retired":     func(o *image.Own) { o.Retired = true },
		"it is unfit":       func(o *image.Own) { o.Unfit = "it is encrypted" },
		"it is unprotected": func(*image.Own) { l.unprotect(func(*core.Ended) {}) },
	} {
		l.setOrigins("h2", nil)
		o := own["vda"]
		change(&o)
		_, why := l.a.judgeSetAside(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, o, l.cluster.Current)
		if !strings.HasPrefix(why, "it is outdated; ") {
			t.Errorf("%s: got %q, want no promise of a return", name, why)
		}
	}
}

func TestHostListsWhatStaysBehind(t *testing.T) {
	l := newLeftImage(t)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := l.a.LeftBehind(cancelled, ""); err == nil {
		t.Error("got no error before the agent's start")
	}
	close(l.a.ready)
	want := func(guest, want string) {
		t.Helper()
		list, err := l.a.LeftBehind(t.Context(), guest)
		var got []string
		for _, left := range list {
			got = append(got, slices.Concat([]string{left.Host, left.Domain}, left.Images, left.Snapshots)...)
		}
		if strings.Join(got, " ") != want || err != nil {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
	l.setOrigins("h2", map[string]core.Origin{"vda": {Path: l.path, Host: "h2"}, "vdb": {Path: "pool/b"}})
	want("", "")
	l.setOrigins("h2", map[string]core.Origin{"vda": {Path: l.path}, "vdb": {Path: "pool/b", Host: "h1"}, "vdc": {Path: l.path + "2", Host: "h1"}})
	want("", "h1 web1 "+l.path+" pool/b")
	want("web1", "h1 web1 "+l.path+" pool/b")
	want("web2", "")

	l.must(l.a.node.Libvirt.WithDomain(t.Context(), "web1", "take a snapshot of", func(d *libvirt.Domain) error {
		snapshot, err := d.CreateSnapshotXML("<domainsnapshot><name>before</name></domainsnapshot>", 0)
		if err != nil {
			return err
		}
		defer snapshot.Free()
		want("", "h1 web1 "+l.path+" pool/b before")
		return snapshot.Delete(0)
	}))

	l.wantAside(true)
	want("", "h1 web1 "+l.path+" pool/b")
	l.must(os.Remove(l.path + ".hamgr-base"))
	want("", "h1 web1 pool/b")
	l.wantAside(true) // This ends the record.
	l.setOrigins("h2", map[string]core.Origin{"vda": {Path: l.path, Host: "h1"}})
	want("", "")
	l.must(os.MkdirAll(filepath.Dir(l.recordFile()), 0o700))
	l.must(os.WriteFile(l.recordFile(), nil, 0o600))
	l.breakPath(l.recordFile())
	if got, err := l.a.LeftBehind(t.Context(), ""); err == nil {
		t.Errorf("got %+v without the record, want an error", got)
	}
	l.cluster.Current.Protections = nil
	l.a.node.Libvirt.Close()
	if got, err := l.a.LeftBehind(t.Context(), ""); err == nil {
		t.Errorf("got %+v without libvirt, want an error", got)
	}
}

func TestDiskFromAnotherHostIsAProblemOnlyBesideTheOtherImages(t *testing.T) {
	l := newLeftImage(t)
	here, elsewhere := core.Origin{Path: l.path, Host: "h1"}, core.Origin{Path: "/b", Host: "h2", Added: true}
	for name, c := range map[string]struct {
		vda, vdb core.Origin
		file     string
		want     bool
	}{
		"it was added":          {here, elsewhere, "vdb.raw", true},
		"it was left out":       {here, core.Origin{Path: "/b", Retired: true}, "vdb.raw", true},
		"its host is unknown":   {here, core.Origin{Path: "/b"}, "vdb.raw", false},
		"it is on a share":      {here, elsewhere, "vdb.qcow2", false},
		"the others are not":    {core.Origin{Path: l.path, Host: "h2"}, elsewhere, "vdb.raw", false},
		"the others were added": {core.Origin{Path: l.path, Host: "h1", Added: true}, elsewhere, "vdb.raw", false},
		"those are retired":     {core.Origin{Path: l.path, Host: "h1", Retired: true}, elsewhere, "vdb.raw", false},
	} {
		l.define(fileDisk(l.path) + strings.ReplaceAll(fileDisk(l.a.node.DiskDir+"/web1/4/"+c.file), "vda", "vdb"))
		l.setOrigins("h1", map[string]core.Origin{"vda": c.vda, "vdb": c.vdb})
		got, err := l.a.copyProblem(t.Context(), "web1", oldUUID)
		if err != nil || strings.Contains(got, "hamgr disks web1 --move "+filepath.Dir(l.path)+" --disk vdb") != c.want {
			t.Errorf("%s: got %q and %v, want the remedy: %t", name, got, err, c.want)
		}
	}
}

func TestImageBelowASharedOverlayDoesNotStayBehind(t *testing.T) {
	l := newLeftImage(t)
	close(l.a.ready)
	info, err := l.a.node.Libvirt.Inspect(t.Context(), "web1")
	l.must(err)
	l.a.node.RecordOwn(t.Context(), info, []image.Disk{{Target: "vda", Shared: "NFS", Image: image.Image{Path: l.path, Format: "raw"}}})
	for _, copied := range []bool{false, true} {
		l.protect(func(p *core.Protection) {
			p.CopyShared, p.Origins = copied, map[string]core.Origin{"vda": {Path: l.path}}
		})
		if got, err := l.a.LeftBehind(t.Context(), ""); (len(got) > 0) != copied || err != nil {
			t.Errorf("got %+v and %v, want the image: %t", got, err, copied)
		}
	}
}

func TestCopyIsNoProblemBesideAFormerImage(t *testing.T) {
	l := newLeftImage(t)
	onCopy := fileDisk(l.a.node.DiskDir + "/web1/4/vda.raw")
	want := func(disks string, origins map[string]core.Origin, want string) {
		t.Helper()
		l.define(disks)
		l.setOrigins("h1", origins)
		got, err := l.a.copyProblem(t.Context(), "web1", oldUUID)
		if err != nil || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%+v: got %q and %v, want %q", origins, got, err, want)
		}
	}
	want(onCopy, map[string]core.Origin{"vda": {Path: l.path, Host: "h2"}}, "")

	// A disk without a problem does not hide the next one.
	elsewhere, vdb := core.Origin{Path: "/b", Host: "h2"}, strings.NewReplacer("vda", "vdb")
	want(vdb.Replace(onCopy)+onCopy, map[string]core.Origin{"vda": {Path: l.path}, "vdb": elsewhere}, "instead of its own image")
	// The state does not yet show that the disk has an image here.
	want(fileDisk(l.path)+vdb.Replace(fileDisk("/new.raw")), map[string]core.Origin{"vda": {Path: l.path, Host: "h1"}, "vdb": elsewhere}, "")
}

func TestMovedDiskVouchesOnlyForItsOwnFormerImage(t *testing.T) {
	l := newLeftImage(t)
	log := &strings.Builder{}
	l.a.node.Log = slog.New(slog.NewTextHandler(log, nil))
	for name := range l.cluster.Current.Nodes {
		l.cluster.Current.Nodes[name] = core.Node{Name: name, RunID: core.NewRunID("r")}
	}
	l.setOrigins("h1", map[string]core.Origin{"vda": {Path: "/former", Host: "h2"}})
	for want, d := range map[string]apiv1.MovedDisk{
		"/former":   {Target: "vda", From: l.a.node.DiskDir + "/web1/4/vda.raw", To: l.path},
		"/attached": {Target: "vda", From: "/attached", To: l.path, Kept: true},
	} {
		l.cluster.ClearProposed()
		l.a.removeRelocated(t.Context(), "web1", d)
		if got := l.cluster.Proposed()[0].Origins["vda"]; got.MovedFrom != want || got.Path != l.path {
			t.Errorf("got %+v, want a move from %s", got, want)
		}
	}

	l.cluster.Fail(errors.New("no leader"))
	l.a.removeRelocated(t.Context(), "web1", apiv1.MovedDisk{Target: "vda", From: "/attached", To: l.path, Kept: true})
	if got := strings.Count(log.String(), "may not be retired"); got != 1 {
		t.Errorf("got the log %q, want one warning about the failed report", log)
	}
}
