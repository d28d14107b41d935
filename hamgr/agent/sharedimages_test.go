package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// sharedImage is a leftImage on a share. Its node is h1, and h2 is the guest's primary.
type sharedImage struct {
	*leftImage
	managers *clustertest.Cluster
	h2       *node.Node
	used     map[string]bool // the answers of the hosts that are up
	cutOff   bool            // no host has a lease
}

func newSharedImage(t *testing.T) *sharedImage {
	s := &sharedImage{leftImage: newLeftImage(t), managers: clustertest.New(t, "h1", "h2", "h3")}
	s.used = map[string]bool{"h1": false, "h2": false, "h3": false}
	s.managers.Protect(core.Order{Domain: "web1", UUID: oldUUID, Disks: true}, "h2", "h3")
	s.managers.Do("web1", core.Command{Kind: core.GoSolo})
	s.managers.Edit("web1", func(p *core.Protection) { p.DisksSince = 1 })
	s.editImage(func(o *image.Own) { o.Shared = true })

	libvirt, err := virt.Open(t.Context(), "test:///default")
	s.must(err)
	t.Cleanup(func() { libvirt.Close() })
	libvirt.Images.Own = t.TempDir()
	s.h2 = &node.Node{Config: node.Config{Name: "h2", Log: s.a.node.Log}, Libvirt: libvirt}
	for _, n := range []*node.Node{s.a.node, s.h2} {
		n.Cluster, n.Host, n.Libvirt.Images.Shared = s.managers, s.host, []string{filepath.Dir(s.path)}
		n.Lease = func(core.State) time.Time { return map[bool]time.Time{false: time.Now().Add(time.Hour)}[s.cutOff] }
	}
	s.define(fileDisk(libvirt.Images.Own + "/web1." + oldUUID + "/4/vda.raw")) // Both hosts see the same domains.
	s.must(s.a.node.ReportOwn(t.Context(), "web1", oldUUID))
	return s
}

func (s *sharedImage) host(of core.Node) hosts.Host {
	h := hoststest.Local(s.leftImage)
	h.ImageInUse = func(context.Context, string, []string, uint64) (bool, error) {
		if used, up := s.used[of.Name]; up {
			return used, nil
		}
		return false, errors.New("no route to host")
	}
	return h
}

func (s *sharedImage) edit(change func(*core.Protection)) { s.managers.Edit("web1", change) }

func (s *sharedImage) stop() { s.edit(func(p *core.Protection) { p.Phase = core.Off }) }

// addClone defines another guest, whose image lies on the shared one.
func (s *sharedImage) addClone() {
	path := filepath.Join(s.TempDir(), "clone.qcow2")
	s.must(os.WriteFile(path, qcow2.Header{ClusterBits: 16, Size: 1 << 20, BackingFile: s.path, BackingFormat: "raw"}.Bytes(), 0o600))
	s.must(s.a.node.Libvirt.Define(s.Context(), guestXML("clone", newUUID, 65536, fileDisk(path))))
}

func TestSharedImageKeepsItsNameWhileAnotherHostMayUseIt(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*sharedImage)
		aside   bool
	}{
		"no host uses it":                     {func(s *sharedImage) { s.stop() }, true},
		"a host uses it":                      {func(s *sharedImage) { s.used["h3"] = true }, false},
		"a host uses it, and another is down": {func(s *sharedImage) { s.used = map[string]bool{"h3": true} }, false},
		"a host is down, and the guest off":   {func(s *sharedImage) { delete(s.used, "h3"); s.stop() }, false},
		"a host is down, and the guest runs":  {func(s *sharedImage) { delete(s.used, "h3") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSharedImage(t)
			c.prepare(s)
			if err := s.a.setAside(t.Context(), "web1", oldUUID); s.isAside() != c.aside || (err == nil) != c.aside {
				t.Errorf("got aside = %t and %v, want %t, or else the reason", s.isAside(), err, c.aside)
			}
		})
	}
}

func TestHostKnowsWhetherItsGuestsUseASharedImage(t *testing.T) {
	s := newSharedImage(t)
	close(s.a.ready)
	inode := s.record().Images[0].ID.File.Inode
	want := func(when string, inode uint64, want bool) {
		t.Helper()
		if got, err := s.a.ImageInUse(t.Context(), oldUUID, []string{s.path}, inode); got != want || err != nil {
			t.Errorf("%s: got %t and %v, want %t", when, got, err, want)
		}
	}
	s.define(fileDisk(s.path))
	want("with an outdated definition", inode, false)
	s.addClone()
	want("with a stopped clone", inode, true)
	s.a.node.Libvirt.Images.Shared = nil
	want("with a clone of a local namesake", inode+1, false)
}

func TestPrimarySetsASharedImageAsideForAHostThatIsDown(t *testing.T) {
	protection := func(change func(*core.Protection)) func(*sharedImage) { return func(s *sharedImage) { s.edit(change) } }
	for name, c := range map[string]struct {
		prepare func(*sharedImage)
		aside   bool
	}{
		"it is down":             {func(*sharedImage) {}, true},
		"it was removed":         {func(s *sharedImage) { s.stop(); s.managers.Do("", removal("h1")) }, true},
		"it is up":               {func(s *sharedImage) { s.used["h1"] = false }, false},
		"the primary is cut off": {func(s *sharedImage) { s.cutOff = true }, false},
		"the guest is off":       {(*sharedImage).stop, false},
		"the guest is lost":      {protection(func(p *core.Protection) { p.Phase = core.Lost }), false},
		"the image has diverged": {protection(func(p *core.Protection) { p.Diverged = []string{"h1"} }), false},
		"it is the backup host":  {protection(func(p *core.Protection) { p.Phase, p.Backup = core.Syncing, "h1" }), false},
		"the guest is elsewhere": {protection(func(p *core.Protection) { p.Primary = "h3" }), false},
		"the guest uses it":      {func(s *sharedImage) { s.define(fileDisk(s.path)) }, false},
		"it has a clone here":    {(*sharedImage).addClone, false},
		"it has a clone on h3":   {func(s *sharedImage) { s.used["h3"] = true }, false},
		"h2 lacks the share":     {func(s *sharedImage) { s.h2.Libvirt.Images.Shared = nil }, false},
		"it was downgraded": {func(s *sharedImage) {
			older := s.managers.State().Nodes["h1"]
			older.RunID = "older/14"
			s.managers.Do("", core.Command{Kind: core.RegisterNode, Node: &older})
		}, false},
		"another file has its name": {func(s *sharedImage) {
			s.must(errors.Join(os.Rename(s.path, s.path+".old"), os.WriteFile(s.path, nil, 0o600)))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSharedImage(t)
			delete(s.used, "h1")
			c.prepare(s)
			s.must(s.h2.SetAsideForOthers(t.Context(), s.managers.Guest("web1")))
			if _, err := os.Stat(s.aside()); s.isAside() != c.aside || (err == nil) != c.aside {
				t.Errorf("got aside = %t, and %v for the new name, want %t", s.isAside(), err, c.aside)
			}
		})
	}
}

// Most guests on a share never leave their image, and each host that they have run on has a record of it.
func TestNoHostIsAskedAboutTheImageThatAGuestRunsFrom(t *testing.T) {
	s := newSharedImage(t)
	s.define(fileDisk(s.path))
	s.h2.Host = func(of core.Node) hosts.Host {
		t.Errorf("%s was asked to examine all of its guests", of.Name)
		return s.host(of)
	}
	s.must(s.h2.SetAsideForOthers(t.Context(), s.managers.Guest("web1")))

	s.edit(func(p *core.Protection) {
		p.ImageHosts = append(p.ImageHosts, core.ImageHost{Name: "h2", Shared: p.ImageHosts[0].Shared})
	})
	s.h2.Libvirt.Close() // With a record of its own, the primary needs no libvirt either.
	s.must(s.h2.SetAsideForOthers(t.Context(), s.managers.Guest("web1")))
}

func removal(host string) core.Command {
	return core.Command{Kind: core.RemoveNode, Node: &core.Node{Name: host}, HostDown: true}
}

func TestHostFindsTheImageThatAnotherHasSetAside(t *testing.T) {
	for name, c := range map[string]struct {
		prepare      func(*sharedImage)
		named, based bool
	}{
		"the guest has settled":  {prepare: func(*sharedImage) {}, based: true},
		"the guest is lost":      {prepare: func(s *sharedImage) { s.edit(func(p *core.Protection) { p.Phase = core.Lost }) }, named: true},
		"the image has diverged": {prepare: func(s *sharedImage) { s.edit(func(p *core.Protection) { p.Diverged = []string{"h1"} }) }, named: true},
		"it has a clone here":    {prepare: (*sharedImage).addClone, named: true},
		"this host is cut off":   {prepare: func(s *sharedImage) { s.cutOff = true; s.edit(func(p *core.Protection) { p.Primary = "h1" }) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSharedImage(t)
			delete(s.used, "h1")
			s.must(os.WriteFile(s.aside(), []byte("another file"), 0o600))
			s.must(s.h2.SetAsideForOthers(t.Context(), s.managers.Guest("web1")))
			c.prepare(s)

			err := s.a.tendOwnImages(t.Context(), oldUUID, &ownGuest{})
			o := s.record().Images[0]
			data, _ := os.ReadFile(map[bool]string{true: s.path, false: s.aside() + "-2"}[c.named])
			if string(data) != "data" || o.Retired || o.IsAside != c.based || !c.named && o.Aside != s.aside()+"-2" {
				t.Errorf("got %q, %+v and %v, want the name back: %t, and a base: %t", data, o, err, c.named, c.based)
			}
		})
	}
}

func TestImageContinuesAfterAStartFromItsCompleteReplica(t *testing.T) {
	for name, c := range map[string]struct {
		continued     core.Continuation
		changed, base bool
	}{
		"it is unchanged":     {continued: core.Continuation{Host: "h1", DisksSince: 4}, base: true},
		"it has changed":      {continued: core.Continuation{Host: "h1", DisksSince: 4}, changed: true},
		"from another host":   {continued: core.Continuation{Host: "h3", DisksSince: 4}},
		"an earlier timeline": {continued: core.Continuation{Host: "h1", DisksSince: 3}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.protect(func(p *core.Protection) { p.DisksSince, p.Continued = 4, c.continued })
			l.a.node.UnchangedSinceShutdown = func(_, _, path string) bool { return path == l.path && !c.changed }
			if bases, err := l.a.node.OwnBases(t.Context(), "web1", oldUUID, onReplica); (len(bases) == 1) != c.base {
				t.Errorf("got %+v and %v, want a base: %t", bases, err, c.base)
			}
		})
	}
}

func TestLinkInThePathDoesNotReplaceAnImage(t *testing.T) {
	l, other := newLeftImage(t), t.TempDir()
	l.wantAside(true)
	l.must(errors.Join(os.Symlink(filepath.Dir(l.path), other+"/pool"), os.Symlink("pool/web1.raw", other+"/disk")))
	for path, replaced := range map[string]bool{
		other + "/pool/web1.raw": false, other + "/disk": false, other + "/web1.raw": true, other + "/pool/web2.raw": true,
	} {
		if got := l.record().Images[0].Replaced(map[string]core.Origin{"vda": {Path: path}}); got != replaced {
			t.Errorf("%s: got replaced = %t, want %t", path, got, replaced)
		}
	}
}

func TestGuestOnACopyBesideItsImageIsReported(t *testing.T) {
	protection := func(change func(*core.Protection)) func(*leftImage) {
		return func(l *leftImage) { l.protect(func(p *core.Protection) { p.Primary = "h1"; change(p) }) }
	}
	for name, c := range map[string]struct {
		prepare func(*leftImage)
		want    string
	}{
		"no reason is left":   {func(*leftImage) {}, "when the copy was made"},
		"the image is unfit":  {func(l *leftImage) { l.editImage(func(o *image.Own) { o.Unfit = "it is thin" }) }, "it is thin"},
		"it has diverged":     {protection(func(p *core.Protection) { p.DisksSince = 4 }), "no other copy has"},
		"it is elsewhere":     {protection(func(p *core.Protection) { p.Primary = "h2" }), ""},
		"it has a new home":   {protection(func(p *core.Protection) { p.Origins = map[string]core.Origin{"vda": {Path: "/new"}} }), ""},
		"it is unprotected":   {func(l *leftImage) { l.unprotect(func(e *core.Ended) { e.Primary = "h1" }) }, ""},
		"it is on an overlay": {func(l *leftImage) { l.define(fileDisk(l.addOverlay())) }, ""},
		"the image is gone":   {func(l *leftImage) { l.must(os.Remove(l.aside())) }, ""},
		"it is being grown":   {func(l *leftImage) { l.a.growingOff.Store(new("web1")) }, ""},
		"it is not defined":   {func(l *leftImage) { l.clear() }, ""},
		"it has a new image":  {func(l *leftImage) { l.define(fileDisk("/new")) }, ""},
		"a namesake is on the copy": {func(l *leftImage) {
			l.clear()
			l.must(l.a.node.Libvirt.Define(l.Context(), guestXML("web1", newUUID, 65536, fileDisk(l.guestDir()+"/4/vda.raw"))))
		}, ""},
		"the disk was moved": {func(l *leftImage) { l.editImage(func(o *image.Own) { o.Retired = true }) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.wantAside(true)
			l.define(fileDisk(l.addCopy("vda.raw", nil)))
			l.protect(func(p *core.Protection) { p.Primary = "h1" })
			c.prepare(l)
			l.wantAside(true)
			remedy := "hamgr disks web1 --move " + filepath.Dir(l.path) + " --disk vda"
			if !strings.Contains(l.problem, c.want) || strings.Contains(l.problem, remedy) != (c.want != "") {
				t.Errorf("got the problem %q, want %q with the remedy, or else none", l.problem, c.want)
			}
		})
	}
}

func TestTakenNameIsListedUntilTheOwnerHasChosen(t *testing.T) {
	l := newLeftImage(t)
	close(l.a.ready)
	want := func(when, path string) {
		t.Helper()
		if got, err := l.a.TakenNames(t.Context(), "web1"); got["vda"] != path || err != nil {
			t.Errorf("%s: got %v and %v, want %q", when, got, err, path)
		}
	}
	l.wantAside(true)
	want("while the name is free", "")
	l.restoreOverTheName()
	want("while the guest is away", l.path)
	l.protect(func(p *core.Protection) { p.Primary = "h1" })
	want("once it is defined here with that file", "")
	l.define(fileDisk(l.addCopy("vda.raw", nil)))
	want("while it is here on a copy", l.path)
	l.must(os.Remove(l.path))
	want("once the file is deleted", "")

	l.breakPath(l.recordFile())
	if got, err := l.a.TakenNames(t.Context(), "web1"); err == nil {
		t.Errorf("got %v without the record, want an error", got)
	}
	l.unprotect(func(*core.Ended) {})
	want("after the protection", "")
}

func TestNothingIsKnownAboutImagesBeforeTheAgentHasStarted(t *testing.T) {
	a := newAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, err := range []error{errorOf(a.ImageInUse(ctx, oldUUID, nil, 0)), errorOf(a.TakenNames(ctx, "web1"))} {
		if err == nil || err.Error() != a.notStarted().Error() {
			t.Errorf("got %v, want %v", err, a.notStarted())
		}
	}
}

func TestClusterLearnsWhichImagesAreStillShared(t *testing.T) {
	for name, change := range map[string]func(*sharedImage){
		"it has become local": func(s *sharedImage) { s.editImage(func(o *image.Own) { o.Shared = false }) },
		"its record is gone":  func(s *sharedImage) { s.must(os.Remove(s.recordFile())) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSharedImage(t)
			change(s)
			s.a.checkOwnImages(t.Context(), &ownWatch{guests: map[string]*ownGuest{oldUUID: {name: "web1"}}, adopted: true})
			if got, _ := s.managers.Guest("web1").ImageHost("h1"); len(got.Shared) > 0 {
				t.Errorf("got %+v, want no shared image", got)
			}
		})
	}
}

func TestSharedImagesAreCheckedRegularly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, rounds := newAgent(t), 0
		p := core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h1", Phase: core.Solo}}
		p.ImageHosts = []core.ImageHost{{Name: "h2", Shared: make([]core.SharedImage, 1)}}
		a.node.Cluster = &clustertest.Stub{Current: core.State{Protections: map[string]core.Protection{"web1": p}}}
		a.node.Lease = func(core.State) time.Time { rounds++; return time.Time{} }
		log := captureLog(a)
		ctx, cancel := context.WithTimeout(t.Context(), sharedInterval*5/2)
		defer cancel()
		if a.watchSharedImages(ctx); rounds != 2 || log.Len() > 0 {
			t.Errorf("got %d rounds and the log %q, want 2 and no warning", rounds, log)
		}
	})
}

func TestSharedImageThatKeepsItsNameIsLoggedOnce(t *testing.T) {
	s := newSharedImage(t)
	delete(s.used, "h1")
	a := &Agent{node: s.h2}
	log, warnings := captureLog(a), new(logs.Throttle)
	stopped, stop := context.WithCancel(t.Context())
	defer stop()
	s.h2.Host = func(of core.Node) hosts.Host { stop(); return s.host(of) }
	if a.checkSharedImages(stopped, warnings); log.Len() > 0 {
		t.Errorf("got %q from a daemon that stops, want no warning", log)
	}

	s.h2.Libvirt.Close()
	a.checkSharedImages(t.Context(), warnings)
	a.checkSharedImages(t.Context(), warnings)
	if got := strings.Count(log.String(), "keeps its name"); got != 1 {
		t.Errorf("got the log %q, want one warning", log)
	}
}

func TestProblemOfAGuestOnACopyOutlastsAFailedCheck(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	l.define(fileDisk(l.addCopy("vda.raw", nil)))
	l.protect(func(p *core.Protection) { p.Primary = "h1" })
	l.wantAside(true)

	connected := l.a.node.Libvirt
	l.a.node.Libvirt = failingLibvirt(t)
	l.a.node.Libvirt.Images = connected.Images
	if err := l.a.tendOwnImages(t.Context(), oldUUID, &ownGuest{problem: l.problem}); err == nil || l.problem == "" {
		t.Errorf("got %v and the problem %q without libvirt, want both", err, l.problem)
	}
	l.a.work.Wait()
	l.a.node.Libvirt = connected
	l.breakPath(l.recordFile())
	if got, err := l.a.copyProblem(t.Context(), "web1", oldUUID); err == nil {
		t.Errorf("got the problem %q without the record, want an error", got)
	}
}

func TestRemedyForADeviceNamesItsPool(t *testing.T) {
	b := newBench(t)
	for path, want := range map[string]string{"/default-pool/web1": "default-pool", "/dev/vg/web1": "POOL"} {
		if got := b.a.placeOf(t.Context(), image.Own{Path: path, Block: true}); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
