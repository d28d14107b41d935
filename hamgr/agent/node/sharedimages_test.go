package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

const shareGuestUUID, shareCloneUUID = "5d0c7a52-1b0e-4d0a-9a55-3c1d7f2e8b01", "5d0c7a52-1b0e-4d0a-9a55-3c1d7f2e8b02"

// shareHost is an imageHost whose image is on a share. The cluster also has h2, h3 and a witness.
type shareHost struct {
	imageHost
	*clustertest.Stub
	shared core.SharedImage
	used   map[string]bool // the answers of the hosts that are up
	log    strings.Builder

	mu    sync.Mutex
	asked []string
}

func newShareHost(t *testing.T) *shareHost {
	h := &shareHost{imageHost: newImageHost(t), used: map[string]bool{"h2": false, "h3": false}}
	h.Stub = clusterOnH2(func(*core.Protection) {})
	h.Current.Nodes = map[string]core.Node{}
	for _, name := range []string{"h1", "h2", "h3", "witness"} {
		h.Current.Nodes[name] = core.Node{Name: name, RunID: core.NewRunID("r"), Witness: name == "witness"}
	}
	h.Cluster, h.Host, h.Log = h.Stub, h.peer, slog.New(slog.NewTextHandler(&h.log, nil))
	h.Lease = func(core.State) time.Time { return time.Now().Add(time.Hour) }
	h.Libvirt.Images.Shared = []string{filepath.Dir(h.path)}
	h.editImage(func(o *image.Own) {
		o.Shared = true
		h.shared, _ = o.SharedImage()
	})
	return h
}

func (h *shareHost) peer(of core.Node) hosts.Host {
	return hosts.Host{ImageInUse: func(context.Context, string, []string, uint64) (bool, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.asked = append(h.asked, of.Name)
		if used, up := h.used[of.Name]; up {
			return used, nil
		}
		return false, errors.New("no route to host")
	}}
}

func (h *shareHost) askedHosts() string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(h.asked))), " ")
}

func (h *shareHost) edit(change func(*core.Protection)) {
	p := h.Current.Protections["g1"]
	change(&p)
	h.Current.Protections["g1"] = p
}

func (h *shareHost) downgrade() { h.Current.Nodes["h3"] = core.Node{Name: "h3", RunID: "r/14"} }

// define defines a guest with the disks vda, vdb and so on.
func (h *shareHost) define(name, uuid string, images ...string) {
	var disks strings.Builder
	for i, path := range images {
		fmt.Fprintf(&disks, `<disk type="file"><source file="%s"/><target dev="vd%c"/></disk>`, path, 'a'+i)
	}
	must(h.t, h.Libvirt.Define(h.t.Context(), fmt.Sprintf(`<domain type="test"><name>%s</name><uuid>%s</uuid>
		<memory>1024</memory><os><type>hvm</type></os><devices>%s</devices></domain>`, name, uuid, &disks)))
	h.t.Cleanup(func() {
		c, err := libvirt.NewConnect("test:///default") // The test may have closed the host's connection.
		must(h.t, err)
		defer c.Close()
		if d, err := c.LookupDomainByName(name); err == nil {
			must(h.t, errors.Join(d.Undefine(), d.Free()))
		}
	})
}

func (h *shareHost) wantError(err error, want string) {
	h.t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		h.t.Errorf("got the error %v, want %q", err, want)
	}
}

func (h *shareHost) wantAside(want bool) {
	h.t.Helper()
	if _, err := os.Stat(h.aside); (err == nil) != want {
		h.t.Errorf("got %v for the set-aside name, want the image there: %t", err, want)
	}
}

func TestUnreachableHostIsNotAskedAboutEachImage(t *testing.T) {
	h := newShareHost(t)
	want := func(ctx context.Context, failure string, requests int) {
		t.Helper()
		_, err := h.usedOn(ctx, h.Current.Nodes["h2"], "u", image.Own{})
		if h.wantError(err, failure); len(h.asked) != requests {
			t.Errorf("got %d requests so far, want %d", len(h.asked), requests)
		}
	}
	const failure = "h2 cannot say whether it uses the image: no route"
	want(t.Context(), "", 1)
	delete(h.used, "h2")
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	want(cancelled, failure, 2) // The host is not to blame for this one.
	want(t.Context(), failure, 3)

	remembered, _ := h.silentHosts.Load("h2")
	last := remembered.(unanswered)
	h.silentHosts.Store("h2", unanswered{last.at.Add(time.Hour), last.err})
	h.used["h2"] = false
	want(t.Context(), failure, 3)
	h.silentHosts.Store("h2", unanswered{last.at.Add(-usersRetry), last.err})
	want(t.Context(), "", 4)
}

func TestWhetherOtherHostsUseASharedImage(t *testing.T) {
	off, ended := func(p *core.Protection) { p.Phase = core.Off }, map[string]core.Ended{"g1": {Off: true}}
	for name, c := range map[string]struct {
		prepare         func(*shareHost)
		used, cancelled bool
		failure         string
	}{
		"the guest runs":        {prepare: func(*shareHost) {}},
		"h2 uses it":            {prepare: func(h *shareHost) { h.edit(off); h.used["h2"] = true }, used: true},
		"the guest is off":      {prepare: func(h *shareHost) { h.edit(off) }, failure: "h3 cannot say"},
		"unprotected":           {prepare: func(h *shareHost) { h.Current.Protections = nil }},
		"unprotected while off": {prepare: func(h *shareHost) { h.Current.Protections, h.Current.Ended = nil, ended }, failure: "h3 cannot say"},
		"protected again":       {prepare: func(h *shareHost) { h.Current.Ended = ended }},
		"the caller gives up":   {prepare: func(*shareHost) {}, cancelled: true, failure: "context canceled"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newShareHost(t)
			delete(h.used, "h3")
			c.prepare(h)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.cancelled {
				cancel()
			}
			used, err := h.usedElsewhere(ctx, "g1", "u", image.Own{})
			if h.wantError(err, c.failure); used != c.used || h.askedHosts() != "h2 h3" {
				t.Errorf("got %t from %q, want %t from the other hosts", used, h.askedHosts(), c.used)
			}
		})
	}
}

func TestOwnImagesAreReportedWhenTheyChange(t *testing.T) {
	known := func(h *shareHost) {
		h.edit(func(p *core.Protection) {
			p.ImageHosts = []core.ImageHost{{Name: "h1", Shared: []core.SharedImage{h.shared}}}
		})
	}
	local := func(h *shareHost) { h.editImage(func(o *image.Own) { o.Shared = false }) }
	forget := func(h *shareHost) { must(h.t, os.Remove(h.recordFile())) }
	for name, c := range map[string]struct {
		prepare         func(*shareHost)
		reports, shared bool
		failure         string
	}{
		"a shared image":       {prepare: func(*shareHost) {}, reports: true, shared: true},
		"a local image":        {prepare: local, reports: true},
		"it is known":          {prepare: known},
		"it is gone":           {prepare: func(h *shareHost) { known(h); forget(h) }, reports: true},
		"there never was one":  {prepare: forget},
		"a namesake":           {prepare: func(h *shareHost) { h.edit(func(p *core.Protection) { p.UUID = "other" }) }},
		"an older host":        {prepare: (*shareHost).downgrade},
		"an unreadable record": {prepare: (*shareHost).breakRecord, failure: "read the record"},
		"a new generation":     {prepare: func(h *shareHost) { h.Fail(core.ErrStaleGeneration) }, reports: true, shared: true},
		"no leader":            {prepare: func(h *shareHost) { h.Fail(errors.New("no leader")) }, reports: true, shared: true, failure: "no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newShareHost(t)
			c.prepare(h)
			if h.wantError(h.ReportOwn(t.Context(), "g1", "u"), c.failure); (len(h.Proposed()) == 1) != c.reports {
				t.Errorf("got %+v, want a report: %t", h.Proposed(), c.reports)
			}
			for _, got := range h.Proposed() {
				if got.Kind != core.ImagesRecorded || got.Generation != 5 || slices.Contains(got.ImageHost.Shared, h.shared) != c.shared ||
					!c.shared && len(got.ImageHost.Shared) > 0 {
					t.Errorf("got %+v with %+v, want the shared image in it: %t", got, got.ImageHost, c.shared)
				}
			}
		})
	}
}

func TestSessionReportsItsOwnImages(t *testing.T) {
	h := newShareHost(t)
	if h.record(); len(h.Proposed()) != 1 {
		t.Errorf("got %+v, want one report", h.Proposed())
	}
}

// g1 runs on h1 from a copy of its second disk. The image of that disk belongs to h2, which is down.
func TestWhenThePrimarySetsAsideTheImageOfAnotherHost(t *testing.T) {
	edit := func(change func(*core.Protection)) func(*shareHost) { return func(h *shareHost) { h.edit(change) } }
	// atRename does something just before the rename, once h3 has answered.
	atRename := func(do func(*shareHost) (lease time.Duration)) func(*shareHost) {
		return func(h *shareHost) {
			h.Lease = func(core.State) time.Time {
				if len(h.asked) == 0 {
					return time.Now().Add(time.Hour)
				}
				return time.Now().Add(do(h))
			}
		}
	}
	const all = "h2 h3"
	for name, c := range map[string]struct {
		prepare        func(*shareHost)
		aside          bool
		asked, failure string
	}{
		"h2 is down":            {prepare: func(*shareHost) {}, aside: true, asked: all},
		"h2 was removed":        {prepare: func(h *shareHost) { delete(h.Current.Nodes, "h2") }, aside: true, asked: "h3"},
		"h2 is up":              {prepare: func(h *shareHost) { h.used["h2"] = false }, asked: "h2"},
		"h2 is the backup host": {prepare: edit(func(p *core.Protection) { p.Backup = "h2" })},
		"h2 has diverged":       {prepare: edit(func(p *core.Protection) { p.Diverged = []string{"h2"} })},
		"a new generation":      {prepare: edit(func(p *core.Protection) { p.Generation++ })},
		"another primary":       {prepare: edit(func(p *core.Protection) { p.Primary = "h3" })},
		"an older host":         {prepare: (*shareHost).downgrade},
		"no lease":              {prepare: func(h *shareHost) { h.Lease = nil }},
		"no share":              {prepare: func(h *shareHost) { h.Libvirt.Images.Shared = nil }},
		"h1 has a record too": {prepare: edit(func(p *core.Protection) {
			p.ImageHosts = append(p.ImageHosts, core.ImageHost{Name: "h1", Shared: p.ImageHosts[0].Shared})
		})},
		"the guest is on another image": {prepare: func(h *shareHost) { h.define("g1", shareGuestUUID, "/os", "/data") }},
		"a namesake is on a copy":       {prepare: edit(func(p *core.Protection) { p.UUID = shareCloneUUID })},
		"libvirt is missing":            {prepare: func(h *shareHost) { h.Libvirt.Close() }, failure: "g1.qcow2 for h2"},

		"a guest uses it here":    {prepare: func(h *shareHost) { h.define("clone", shareCloneUUID, h.path) }, asked: "h2"},
		"a guest may use it here": {prepare: (*shareHost).breakRecord, asked: "h2", failure: "read the record"},
		"a guest uses it on h3":   {prepare: func(h *shareHost) { h.used["h3"] = true }, asked: all},
		"the guest is off":        {prepare: edit(func(p *core.Protection) { p.Phase = core.Off }), asked: all},
		"the lease ends":          {prepare: atRename(func(*shareHost) time.Duration { return -time.Hour }), asked: all},
		"the rename fails": {prepare: atRename(func(h *shareHost) time.Duration {
			must(h.t, os.Remove(h.path))
			return time.Hour
		}), asked: all, failure: "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newShareHost(t)
			delete(h.used, "h2")
			h.define("g1", shareGuestUUID, "/os", h.Libvirt.Images.Own+"/g1/4/vdb.raw")
			h.shared.Target = "vdb"
			h.edit(func(p *core.Protection) {
				p.UUID, p.Primary, p.ImageHosts = shareGuestUUID, "h1", []core.ImageHost{{Name: "h2", Shared: []core.SharedImage{h.shared}}}
			})
			c.prepare(h)
			p := h.Current.Protections["g1"]
			p.Generation = 5
			h.wantError(h.SetAsideForOthers(t.Context(), p), c.failure)
			h.wantAside(c.aside)
			if got := h.askedHosts(); got != c.asked || (h.log.Len() > 0) != c.aside {
				t.Errorf("got requests to %q and the log %q, want %q, and an entry only for a rename", got, &h.log, c.asked)
			}
		})
	}
}

func TestWhenARenamedImageGetsItsNameBack(t *testing.T) {
	here := func(h *shareHost) { h.edit(func(p *core.Protection) { p.Primary = "h1" }) }
	for name, c := range map[string]struct {
		prepare func(*shareHost)
		back    bool
	}{
		"the guest has settled": {func(*shareHost) {}, false},
		"the guest is here":     {here, true},
		"the guest is lost":     {func(h *shareHost) { h.edit(func(p *core.Protection) { p.Phase = core.Lost }) }, true},
		"another guest uses it": {func(h *shareHost) { h.define("clone", shareCloneUUID, h.path) }, true},
		"this host is cut off":  {func(h *shareHost) { here(h); h.Lease = nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newShareHost(t)
			must(t, os.Rename(h.path, h.aside))
			c.prepare(h)
			must(t, h.CatchUpOwn(t.Context(), "g1", "u"))
			h.wantAside(!c.back)
		})
	}
}

func TestRenamedImageIsNotMistakenForADeletedOne(t *testing.T) {
	h := newShareHost(t)
	must(t, os.Rename(h.path, h.aside))
	if o := h.setAside(); !o.IsAside || o.Aside != h.aside {
		t.Errorf("got %+v, want it set aside under the name that it has", o)
	}

	h = newShareHost(t)
	must(t, errors.Join(os.Rename(h.path, h.aside), os.Mkdir(h.recordFile()+"-other", 0o700)))
	h.editImage(func(o *image.Own) { o.Target = "vdb" }) // The guest has not left this disk, so only the search can fail.
	h.wantError(h.SetAside(t.Context(), "g1", "u", guestOnCopy), "read the record")
}

func TestHostReportsWhichImagesItHas(t *testing.T) {
	const uuid = shareGuestUUID
	onH1 := func(h *shareHost) { h.edit(func(p *core.Protection) { p.Primary = "h1" }) }
	edit := func(change func(*image.Own)) func(*shareHost) {
		return func(h *shareHost) { onH1(h); h.editImage(change) }
	}
	for name, c := range map[string]struct {
		prepare    func(*shareHost)
		from, want string // want has the host, and "runs" if the guest runs from the image
	}{
		"it has left":        {prepare: func(*shareHost) {}, want: "h1"},
		"it runs from it":    {prepare: onH1, want: "h1 runs"},
		"it is set aside":    {prepare: edit(func(o *image.Own) { o.IsAside = true }), want: "h1"},
		"it is another file": {prepare: edit(func(o *image.Own) { o.Path, o.Source, o.Name = "/b", "/b", "/b" })},
		"it is retired":      {prepare: edit(func(o *image.Own) { o.IsAside, o.Retired = true, true })},
		"it was moved":       {prepare: edit(func(o *image.Own) { o.IsAside = true }), from: "/b", want: "h1 runs"},
		"it has not settled": {prepare: func(h *shareHost) { onH1(h); h.edit(func(p *core.Protection) { p.OlderDisks = "vda" }) }, want: "h1"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newShareHost(t)
			h.define("g1", uuid, h.path)
			h.edit(func(p *core.Protection) { p.UUID, p.Origins = uuid, map[string]core.Origin{"vda": {Path: h.path}} })
			c.prepare(h)
			must(t, os.Rename(h.recordFile(), filepath.Join(filepath.Dir(h.recordFile()), uuid)))
			must(t, h.ReportMoved(t.Context(), "g1", uuid, map[string]string{"vda": c.from}))
			o := h.Proposed()[0].Origins["vda"]
			if got := o.Host + map[string]string{h.path: " runs"}[o.Path]; got != c.want || o.MovedFrom != c.from {
				t.Errorf("got %+v, want %q and a move from %q", o, c.want, c.from)
			}

			// Once the state has the report, it is not repeated. A new host is.
			h.edit(func(p *core.Protection) { p.ImageHosts = []core.ImageHost{*h.Proposed()[0].ImageHost} })
			must(t, h.ReportOwn(t.Context(), "g1", uuid))
			h.edit(func(p *core.Protection) { p.Origins = p.OriginsAfter("h1", h.Proposed()[0].Origins) })
			must(t, h.ReportOwn(t.Context(), "g1", uuid))
			if again := len(h.Proposed()) - 1; again != min(len(c.want), 1) {
				t.Errorf("got %d more reports, want one if the origin lacked its host", again)
			}
		})
	}
}

func TestNoOverlayLiesOnAFormerImage(t *testing.T) {
	h := newImageHost(t)
	o := h.setAside()
	for origin, former := range map[core.Origin]bool{{Path: h.path, Host: "h1"}: false, {Path: h.path, Host: "h3"}: true, {Path: "/b"}: true} {
		s := protectedOnH2(func(p *core.Protection) { p.Origins = map[string]core.Origin{"vda": origin} })
		h.Cluster = &clustertest.Stub{Current: s}
		err, bases := h.CheckBase(t.Context(), s, "g1", "u", o), h.ExpectedBases(t.Context(), "g1", "u")
		if (err != nil) != former || (len(bases) == 0) != former {
			t.Errorf("%+v: got %v and the bases %q, want a refusal: %t", origin, err, bases, former)
		}
	}
}

func TestImagesInUseAreReportedOnlyFromTheGuestsDefinition(t *testing.T) {
	const uuid = shareGuestUUID
	h := newShareHost(t)
	h.wantError(h.ReportMoved(t.Context(), "unprotected", "", nil), "")
	h.edit(func(p *core.Protection) { p.UUID, p.Primary = uuid, "h1" })
	want := func(from map[string]string, failure string) {
		t.Helper()
		h.ClearProposed()
		if h.wantError(h.ReportMoved(t.Context(), "g1", uuid, from), failure); len(h.Proposed()) > 0 {
			t.Errorf("got %+v, want no report", h.Proposed())
		}
	}
	moved := map[string]string{"vda": "/b"}
	want(moved, "") // It has no definition.
	h.define("g1", shareCloneUUID, h.path)
	want(moved, "")

	h.Libvirt.Close()
	want(nil, "") // A host without images does not ask libvirt.
	if err := h.ReportMoved(t.Context(), "g1", uuid, moved); err == nil {
		t.Error("got no error without libvirt")
	}
}
