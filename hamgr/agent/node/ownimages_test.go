package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// imageHost is the host h1 with the image of g1, which has moved to h2. The image is qcow2, and has a template.
type imageHost struct {
	*Node
	t                     *testing.T
	path, aside, template string
}

func guestOnImage(uuid, path string) string {
	return fmt.Sprintf(`<domain><name>g1</name><uuid>%s</uuid><devices><disk type="file" device="disk">`+
		`<source file="%s"/><target dev="vda"/></disk></devices></domain>`, uuid, path)
}

var guestOnCopy = guestOnImage("u", "/copies/4/vda.raw")

// protectedOnH2 returns a state in which g1 runs on h2, after a change to its protection.
func protectedOnH2(change func(*core.Protection)) core.State {
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}}
	p.Owner = core.Owner{Primary: "h2", Phase: core.Solo, Generation: 5, DisksSince: 3}
	change(&p)
	return core.State{Protections: map[string]core.Protection{"g1": p}}
}

func clusterOnH2(change func(*core.Protection)) *clustertest.Stub {
	return &clustertest.Stub{Current: protectedOnH2(change)}
}

// releasedOnH2 is protectedOnH2 for a protection that has ended.
func releasedOnH2(change func(*core.Ended)) core.State {
	e := core.Ended{UUID: "u", Primary: "h2", Generation: 5, DisksSince: 3}
	change(&e)
	return core.State{Ended: map[string]core.Ended{"g1": e}}
}

func newImageHost(t *testing.T) imageHost {
	dir := t.TempDir()
	h := imageHost{t: t, path: dir + "/g1.qcow2", aside: dir + "/g1.qcow2.hamgr-base", template: dir + "/template.raw"}
	h.Node = &Node{Config: Config{Name: "h1", Log: quiet()}, Cluster: clusterOnH2(func(*core.Protection) {})}
	var err error
	h.Libvirt, err = virt.Open(t.Context(), "test:///default")
	must(t, err)
	t.Cleanup(func() { h.Libvirt.Close() })
	h.Libvirt.Images.Own, h.Libvirt.Log = t.TempDir(), h.Log

	f, err := os.Create(h.path)
	must(t, err)
	w, err := qcow2.NewWriter(f, 1<<20, "template.raw")
	must(t, err)
	must(t, errors.Join(w.Close(), f.Close(), os.WriteFile(h.template, make([]byte, 512), 0o600)))
	h.record()
	return h
}

func (h imageHost) record() {
	domain, err := guestxml.Parse(guestOnImage("u", h.path))
	must(h.t, err)
	h.RecordOwn(h.t.Context(), virt.Info{Name: "g1", UUID: "u", Domain: domain},
		[]image.Disk{{Target: "vda", Image: image.Image{Path: h.path, Format: "qcow2"}}})
}

func (h imageHost) recordFile() string { return filepath.Join(h.Libvirt.Images.Own, "own", "u") }

func (h imageHost) editImage(change func(*image.Own)) {
	record, err := image.LoadOwn(h.Libvirt, "u")
	must(h.t, err)
	change(&record.Images[0])
	must(h.t, durable.Record[image.OwnRecord](h.recordFile()).Store(record))
}

func (h imageHost) breakRecord() {
	must(h.t, errors.Join(os.Remove(h.recordFile()), os.Mkdir(h.recordFile(), 0o700)))
}

func (h imageHost) setAside() image.Own {
	must(h.t, h.SetAside(h.t.Context(), "g1", "u", guestOnCopy))
	images, err := image.OwnImages(h.Libvirt, "u")
	must(h.t, err)
	return images["vda"]
}

func TestWhereAGuestHasSettled(t *testing.T) {
	h1 := []string{"h1"}
	for name, c := range map[string]struct {
		state             core.State
		settled, diverged bool
	}{
		"protected":                     {protectedOnH2(func(*core.Protection) {}), true, false},
		"another guest has its name":    {protectedOnH2(func(p *core.Protection) { p.UUID = "other" }), false, true},
		"in a failover":                 {protectedOnH2(func(p *core.Protection) { p.Phase = core.Recovering }), false, false},
		"lost":                          {protectedOnH2(func(p *core.Protection) { p.Phase = core.Lost }), false, false},
		"running from older disks":      {protectedOnH2(func(p *core.Protection) { p.OlderDisks = "vda" }), false, false},
		"this host is not fenced":       {protectedOnH2(func(p *core.Protection) { p.Former = "h1" }), false, false},
		"a copy runs here":              {protectedOnH2(func(p *core.Protection) { p.Copies = h1 }), false, false},
		"this copy has diverged":        {protectedOnH2(func(p *core.Protection) { p.Diverged = h1 }), false, true},
		"another copy has diverged":     {protectedOnH2(func(p *core.Protection) { p.Diverged = []string{"h3"} }), true, false},
		"booted from a stale copy":      {protectedOnH2(func(p *core.Protection) { p.DisksSince = 4 }), true, true},
		"its newest disks are here":     {protectedOnH2(func(p *core.Protection) { p.Newest = "h1" }), true, true},
		"unprotected":                   {releasedOnH2(func(*core.Ended) {}), true, false},
		"a namesake was unprotected":    {releasedOnH2(func(e *core.Ended) { e.UUID = "other" }), false, true},
		"unprotected while lost":        {releasedOnH2(func(e *core.Ended) { e.Lost = true }), false, true},
		"unprotected on older disks":    {releasedOnH2(func(e *core.Ended) { e.OlderOn = "h2" }), false, false},
		"unprotected with a copy here":  {releasedOnH2(func(e *core.Ended) { e.Copies = h1 }), false, false},
		"unprotected, and diverged":     {releasedOnH2(func(e *core.Ended) { e.Diverged = h1 }), false, true},
		"unprotected on a new timeline": {releasedOnH2(func(e *core.Ended) { e.DisksSince = 4 }), true, true},
		"unknown":                       {core.State{}, false, true},
	} {
		n := &Node{Config: Config{Name: "h1"}, Cluster: &clustertest.Stub{Current: c.state}}
		if got, want := n.SettledOn("g1", "u"), map[bool]string{true: "h2"}[c.settled]; got != want {
			t.Errorf("%s: got the host %q, want %q", name, got, want)
		}
		if got := n.MayHaveDiverged(c.state, "g1", "u", image.Own{Timeline: 3}); got != c.diverged {
			t.Errorf("%s: got diverged = %t, want %t", name, got, c.diverged)
		}
		if n.Releases = NewReleases(""); n.SettledOn("g1", "u") != "" {
			t.Errorf("%s: got a host before it is known whether the guest has been released here", name)
		}
	}
}

func TestOwnImageIsRecordedWithItsTimelineOrAWarning(t *testing.T) {
	h := newImageHost(t)
	log := &strings.Builder{}
	h.Log = slog.New(slog.NewTextHandler(log, nil))
	h.record()
	if got := h.setAside(); got.Timeline != 3 || log.Len() > 0 {
		t.Errorf("got %+v and the log %q, want timeline 3 and no warning", got, log)
	}
	h.breakRecord()
	if h.record(); !strings.Contains(log.String(), "may keep their names") {
		t.Errorf("got the log %q, want a warning", log)
	}
}

// shiftingCluster has one state for the first question, and another from then on.
type shiftingCluster struct {
	Cluster
	first, later core.State
}

func (c *shiftingCluster) State() core.State {
	s := c.first
	c.first = c.later
	return s
}

func TestImageIsSetAsideOnlyOnEvidenceThatItsGuestHasLeft(t *testing.T) {
	elsewhere, here := protectedOnH2(func(*core.Protection) {}), protectedOnH2(func(p *core.Protection) { p.Primary = "h1" })
	lost := protectedOnH2(func(p *core.Protection) { p.Phase = core.Lost })
	for name, c := range map[string]struct {
		first, later core.State
		xml          string
		aside, fails bool
	}{
		"it runs from a copy":        {elsewhere, elsewhere, guestOnCopy, true, false},
		"it runs from a copy here":   {here, here, guestOnCopy, true, false},
		"it has another image there": {elsewhere, elsewhere, guestOnImage("u", "/new"), true, false},
		"it has another image here":  {here, here, guestOnImage("u", "/new"), false, false},
		"it is lost":                 {lost, lost, guestOnCopy, false, false},
		"it is lost meanwhile":       {elsewhere, lost, guestOnCopy, false, false},
		"a namesake is described":    {elsewhere, elsewhere, guestOnImage("other", "/copies/4/vda.raw"), false, false},
		"the description is damaged": {elsewhere, elsewhere, "<", false, true},
	} {
		h := newImageHost(t)
		h.Cluster = &shiftingCluster{h.Cluster, c.first, c.later}
		err := h.SetAside(t.Context(), "g1", "u", c.xml)
		if _, missing := os.Stat(h.aside); (missing == nil) != c.aside || (err != nil) != c.fails {
			t.Errorf("%s: got %v, and %v for the new name, want it set aside: %t", name, err, missing, c.aside)
		}
	}
}

func TestWhichOwnImagesMayBeBases(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(imageHost)
		xml     string
		bases   int
		want    string // in the error
	}{
		"it is set aside now":     {func(imageHost) {}, guestOnCopy, 1, "<nil>"},
		"it was set aside before": {func(h imageHost) { h.setAside() }, "<", 1, "XML"},
		"it is not set aside":     {func(imageHost) {}, "<", 0, "is not set aside"},
		"there is no record":      {func(h imageHost) { must(t, os.Remove(h.recordFile())) }, "<", 0, "<nil>"},
		"an unreadable record":    {imageHost.breakRecord, guestOnCopy, 0, "read the record"},
		"it is unfit": {
			func(h imageHost) { h.editImage(func(o *image.Own) { o.Unfit = "it is encrypted" }) }, guestOnCopy, 0, "it is encrypted",
		},
		"it has changed": {func(h imageHost) { must(t, os.Truncate(h.setAside().Aside, 4096)) }, guestOnCopy, 0, "has changed"},
		"a merge has not ended": {func(h imageHost) {
			h.setAside()
			h.editImage(func(o *image.Own) { o.Merging = true })
		}, "<", 0, "a merge may still write"},
		"its name is taken": {func(h imageHost) {
			h.setAside()
			must(t, os.WriteFile(h.path, nil, 0o600))
		}, guestOnCopy, 0, "another image has that name"},
		"it is damaged": {func(h imageHost) {
			h.setAside()
			h.editImage(func(o *image.Own) { o.Damage = "a cluster is used twice" })
		}, guestOnCopy, 0, "a cluster is used twice"},
		"it has diverged": {func(h imageHost) {
			h.Cluster = clusterOnH2(func(p *core.Protection) { p.DisksSince = 4 })
		}, guestOnCopy, 0, "no other copy has"},
		"it was replaced": {func(h imageHost) {
			h.Cluster = clusterOnH2(func(p *core.Protection) { p.Origins = map[string]core.Origin{"vda": {Path: "/new"}} })
		}, guestOnCopy, 0, "has had another image"},
	} {
		h := newImageHost(t)
		c.prepare(h)
		got, err := h.OwnBases(t.Context(), "g1", "u", c.xml)
		if len(got) != c.bases || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %+v and %v, want %d bases and %q", name, got, err, c.bases, c.want)
		}
	}
}

func TestOnlyAFailureToRecordSettingsIsLogged(t *testing.T) {
	h := newImageHost(t)
	log := &strings.Builder{}
	h.Log = slog.New(slog.NewTextHandler(log, nil))
	domain, err := guestxml.Parse(guestOnCopy)
	must(t, err)
	if h.RecordOwn(t.Context(), virt.Info{Name: "g1", UUID: "u", Domain: domain}, nil); log.Len() > 0 {
		t.Errorf("got the log %q without own images, want no warning", log)
	}
	h.Libvirt.Close()
	if h.record(); !strings.Contains(log.String(), "may keep hamgr's settings") {
		t.Errorf("got the log %q without libvirt, want a warning", log)
	}
}

func TestWhenAnImageContinuesOnANewTimeline(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"":                    func(*core.Protection) {},
		"it has changed":      func(*core.Protection) {},
		"a namesake":          func(p *core.Protection) { p.UUID = "other" },
		"from another host":   func(p *core.Protection) { p.Continued.Host = "h3" },
		"an earlier timeline": func(p *core.Protection) { p.DisksSince++ },
	} {
		h := newImageHost(t)
		h.Cluster = clusterOnH2(func(p *core.Protection) {
			p.DisksSince, p.Continued = 4, core.Continuation{Host: "h1", DisksSince: 4}
			change(p)
		})
		h.UnchangedSinceShutdown = func(_, _, _ string) bool { return name != "it has changed" }
		must(t, h.CatchUpOwn(t.Context(), "g1", "u"))
		if got, err := image.OwnImages(h.Libvirt, "u"); (got["vda"].Timeline != 3) != (name == "") || err != nil {
			t.Errorf("%q: got timeline %d and %v", name, got["vda"].Timeline, err)
		}
	}
}
