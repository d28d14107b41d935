package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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
			got, why := l.a.judgeSetAside(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, o, l.cluster.state)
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

	got, err := l.a.unusedCopies(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.cluster.state)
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
