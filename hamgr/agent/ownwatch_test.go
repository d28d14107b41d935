package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

func (l *leftImage) aside() string { return l.path + ".hamgr-base" }

func (l *leftImage) isAside() bool { return errorOf(os.Stat(l.path)) != nil }

func (l *leftImage) recordFile() string { return filepath.Join(l.a.node.DiskDir, "own", oldUUID) }

func (l *leftImage) record() image.OwnRecord {
	record, err := image.LoadOwn(l.a.node.Libvirt, oldUUID)
	l.must(err)
	return record
}

func (l *leftImage) editImage(change func(*image.Own)) {
	record := l.record()
	change(&record.Images[0])
	l.must(durable.Record[image.OwnRecord](l.recordFile()).Store(record))
}

// breakPath makes every access to a file or directory fail.
func (l *leftImage) breakPath(path string) {
	l.must(errors.Join(os.RemoveAll(path), os.Symlink(path, path)))
}

func (l *leftImage) guestDir() string { return filepath.Join(l.a.node.DiskDir, "web1."+oldUUID) }

// addCopy creates an image in a copy from which the guest has run, and returns its path.
func (l *leftImage) addCopy(name string, content []byte) string {
	dir := filepath.Join(l.guestDir(), "4")
	l.must(errors.Join(os.MkdirAll(dir, 0o700), storage.Record(dir, name), os.WriteFile(dir+"/"+name, content, 0o600)))
	return dir + "/" + name
}

// addOverlay is addCopy for an overlay on the set-aside image.
func (l *leftImage) addOverlay() string {
	return l.addCopy("vda.own.qcow2", append(qcow2.Header{BackingFile: l.aside(), BackingFormat: "raw"}.Bytes(), make([]byte, 4096)...))
}

func (l *leftImage) restoreOverTheName() {
	l.must(os.WriteFile(l.path, []byte("backup"), 0o600))
}

func TestOwnImagesAreCheckedRegularlyAndWhenTheirGuestSettles(t *testing.T) {
	l := newLeftImage(t)
	w, log := &ownWatch{guests: map[string]*ownGuest{}}, captureLog(l.a)
	want := func(when string, aside, reported bool) {
		t.Helper()
		if l.a.checkOwnImages(t.Context(), w); l.isAside() != aside || (l.problem != "") != reported {
			t.Fatalf("%s: got aside = %t and the problem %q, want %t, and a problem: %t", when, l.isAside(), l.problem, aside, reported)
		}
	}
	l.protect(func(p *core.Protection) { p.Phase = core.Recovering })
	want("during the failover", false, false)
	l.protect(func(*core.Protection) {})
	want("after the failover", true, false)

	l.restoreOverTheName()
	w.guests[oldUUID].checked = time.Now().Add(time.Hour)
	want("before the next check", false, false)
	w.guests[oldUUID].checked = time.Now().Add(-ownInterval)
	before := time.Now()
	want("at the next check", false, true)
	if got := w.guests[oldUUID].checked; got.Before(before) || log.Len() > 0 {
		t.Errorf("got a check at %v and the log %q, want one after %v and no warning", got, log, before)
	}

	own := filepath.Dir(l.recordFile())
	l.breakPath(own)
	want("while the records are unreadable", false, true)
	l.must(os.Remove(own))
	want("without a record", false, false)
	if len(w.guests) > 0 {
		t.Errorf("got %v, want the guest forgotten", w.guests)
	}
}

func TestFailedCheckOfOwnImagesIsLoggedOnce(t *testing.T) {
	for name, prepare := range map[string]func(*leftImage){
		"the list of records": func(l *leftImage) { l.breakPath(filepath.Dir(l.recordFile())) },
		"a record":            func(l *leftImage) { l.breakPath(l.recordFile()) },
		"the adoption":        func(l *leftImage) { l.breakPath(l.a.node.DataDir + "/own-images-recorded") },
		"the image is in use": func(l *leftImage) { l.must(l.a.node.Libvirt.StartDomain(t.Context(), "web1", 0, nil)) },
		"a set-aside image":   func(l *leftImage) { l.wantAside(true); l.breakPath(filepath.Dir(l.path)) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			prepare(l)
			log := captureLog(l.a)
			stopped, stop := context.WithCancel(t.Context())
			stop()
			if l.a.checkOwnImages(stopped, &ownWatch{guests: map[string]*ownGuest{}}); log.Len() > 0 {
				t.Errorf("got %q from a daemon that stops, want no warning", log)
			}

			w := &ownWatch{adopted: name != "the adoption"}
			for range 2 {
				w.guests, w.retry = map[string]*ownGuest{}, time.Time{}
				l.a.checkOwnImages(t.Context(), w)
			}
			if got := strings.Count(log.String(), "could not look after"); got != 1 {
				t.Errorf("got the log %q, want one warning", log)
			}
		})
	}
}

func TestOwnImagesAreLeftAloneUntilTheStateIsKnown(t *testing.T) {
	for index := range uint64(2) {
		synctest.Test(t, func(t *testing.T) {
			a := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}})
			a.told.Index = index
			ctx, cancel := context.WithTimeout(t.Context(), ownRound*3/2)
			defer cancel()
			a.watchOwnImages(ctx)
			if _, err := os.Stat(a.node.DataDir + "/own-images-recorded"); (err == nil) != (index > 0) {
				t.Errorf("index %d: got %v for the mark of the adoption", index, err)
			}
		})
	}
}

func TestAdoptionOfOwnImagesIsRepeatedOnlyAfterAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		watch   *ownWatch
		adopted bool
	}{
		"the first round": {watch: &ownWatch{}, adopted: true},
		"too early":       {watch: &ownWatch{retry: time.Now().Add(time.Hour)}},
		"done":            {watch: &ownWatch{adopted: true}},
	} {
		a := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}})
		a.checkOwnImages(t.Context(), c.watch)
		if _, err := os.Stat(a.node.DataDir + "/own-images-recorded"); (err == nil) != c.adopted || c.adopted && !c.watch.adopted {
			t.Errorf("%s: got %v for the mark, and adopted = %t, want an adoption: %t", name, err, c.watch.adopted, c.adopted)
		}
	}
}

// The guest has left its image under an earlier release, and has returned to one of hamgr's copies.
func TestImageIsAdoptedOnlyIfItsOwnerHasDefinedTheGuestHere(t *testing.T) {
	for name, c := range map[string]struct {
		recorded, created, done, broken bool
		want                            int
	}{
		"by its owner":         {recorded: true, want: 1},
		"by hamgr":             {recorded: true, created: true},
		"by anybody":           {},
		"it was done before":   {recorded: true, done: true},
		"an unreadable record": {recorded: true, broken: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			h, mark := l.a.node.Libvirt, durable.Record[bool](l.a.node.DataDir+"/own-images-recorded")
			close(l.a.ready)
			l.protect(func(p *core.Protection) {
				p.Primary, p.Origins = "h1", map[string]core.Origin{"vda": {Path: l.path, Format: "raw"}}
			})
			l.define(fileDisk(l.addCopy("vda.raw", []byte("copy"))))
			l.must(errors.Join(os.Remove(l.recordFile()), h.StartDomain(t.Context(), "web1", 0, nil)))
			l.must(errorOf(l.a.Disks(t.Context(), "web1", nil)))
			if c.recorded {
				l.must(h.WithDomain(t.Context(), "web1", "record", func(d *libvirt.Domain) error {
					return definition.RecordDomain(h, d, c.created)
				}))
			}
			if c.done {
				l.must(mark.Store(true))
			}
			if c.broken {
				l.breakPath(l.recordFile())
			}

			err := l.a.adoptOwnImages(t.Context())
			record, _ := image.LoadOwn(h, oldUUID)
			if _, done, _ := mark.Load(); len(record.Images) != c.want || (err != nil) != c.broken || done == c.broken {
				t.Errorf("got %+v, %v and done = %t, want %d images", record, err, done, c.want)
			}
		})
	}
}

func TestRecordOfAnImageInPlaceEndsWhenItsOwnerHasItBack(t *testing.T) {
	here := func(l *leftImage) { l.unprotect(func(e *core.Ended) { e.Primary = "h1" }) }
	for name, c := range map[string]struct {
		prepare func(*leftImage)
		kept    bool
	}{
		"protected":             {func(*leftImage) {}, true},
		"unprotected here":      {here, false},
		"unprotected elsewhere": {func(l *leftImage) { l.unprotect(func(*core.Ended) {}) }, true},
		"forgotten":             {func(l *leftImage) { l.unprotect(func(e *core.Ended) { e.UUID = newUUID }) }, false},
		"it has a copy here":    {func(l *leftImage) { here(l); l.addCopy("vda.raw", nil) }, true},
		"it may have a copy":    {func(l *leftImage) { here(l); l.breakPath(l.guestDir()) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.away = true
			c.prepare(l)
			l.wantAside(false)
			if got := l.record().Images; (len(got) > 0) != c.kept {
				t.Errorf("got %+v, want the record kept: %t", got, c.kept)
			}
		})
	}
}

func TestWhenAHostAsksWhetherItsGuestHasLeft(t *testing.T) {
	here := func(l *leftImage) { l.protect(func(p *core.Protection) { p.Primary = "h1" }) }
	for name, c := range map[string]struct {
		prepare     func(*leftImage)
		asks, fails bool
	}{
		"it has left":           {prepare: func(*leftImage) {}, asks: true},
		"it is set aside":       {prepare: func(l *leftImage) { l.wantAside(true) }},
		"a merge has not ended": {prepare: func(l *leftImage) { l.wantAside(true); l.editImage(func(o *image.Own) { o.Merging = true }) }, asks: true},
		"it is lost": {prepare: func(l *leftImage) {
			l.cluster.Current.Nodes[""] = core.Node{}
			l.protect(func(p *core.Protection) { p.Phase = core.Lost })
		}},
		"it is here":           {prepare: here},
		"it is here on a copy": {prepare: func(l *leftImage) { here(l); l.addCopy("vda.raw", nil) }, asks: true},
		"its host was removed": {prepare: func(l *leftImage) { delete(l.cluster.Current.Nodes, "h2") }},
		"an unreadable record": {prepare: func(l *leftImage) { l.breakPath(l.recordFile()) }, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			l, asked := newLeftImage(t), false
			c.prepare(l)
			l.a.node.Host = func(core.Node) hosts.Host {
				return hosts.Host{Definition: func(context.Context, string) (string, error) {
					asked = true
					return "", errors.New("no route to host")
				}}
			}
			l.must(l.a.setAside(t.Context(), "web1", ""))
			if err := l.a.setAside(t.Context(), "web1", oldUUID); asked != c.asks || (err != nil) != c.fails {
				t.Errorf("got asked = %t and %v, want %t, and an error: %t", asked, err, c.asks, c.fails)
			}
		})
	}
}

func TestWhichImagesOfALostGuestGetTheirNamesBack(t *testing.T) {
	for name, c := range map[string]struct {
		prepare     func(*leftImage)
		back, fails bool
	}{
		"an unchanged image":   {prepare: func(*leftImage) {}, back: true},
		"it was not lost":      {prepare: func(l *leftImage) { l.unprotect(func(*core.Ended) {}) }},
		"a namesake was lost":  {prepare: func(l *leftImage) { l.unprotect(func(e *core.Ended) { e.UUID, e.Lost = newUUID, true }) }},
		"it is protected":      {prepare: func(l *leftImage) { l.protect(func(*core.Protection) {}) }},
		"it was detached":      {prepare: func(l *leftImage) { l.editImage(func(o *image.Own) { o.Retired = true }) }},
		"it is not set aside":  {prepare: func(l *leftImage) { l.editImage(func(o *image.Own) { o.IsAside = false }) }},
		"it is partly merged":  {prepare: func(l *leftImage) { l.editImage(func(o *image.Own) { o.Mixed = true }) }},
		"it has an overlay":    {prepare: func(l *leftImage) { l.addOverlay() }},
		"it may have one":      {prepare: func(l *leftImage) { l.breakPath(l.addOverlay()) }, fails: true},
		"libvirt is not there": {prepare: func(l *leftImage) { l.a.node.Libvirt.Close() }, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.wantAside(true)
			l.unprotect(func(e *core.Ended) { e.Lost = true })
			c.prepare(l)
			if err := l.a.reclaimLost(t.Context(), "web1", oldUUID, l.record()); l.isAside() == c.back || (err != nil) != c.fails {
				t.Errorf("got aside = %t and %v, want the name back: %t, and an error: %t", l.isAside(), err, c.back, c.fails)
			}
		})
	}
}

func TestMovedDiskReplacesItsImageOnlyIfThatLosesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		prepare         func(*leftImage)
		deleted, warned bool
	}{
		"it is outdated":       {prepare: func(*leftImage) {}, deleted: true},
		"it is unprotected":    {prepare: func(l *leftImage) { l.unprotect(func(*core.Ended) {}) }, deleted: true},
		"it has diverged":      {prepare: func(l *leftImage) { l.protect(func(p *core.Protection) { p.DisksSince = 4 }) }},
		"it has an overlay":    {prepare: func(l *leftImage) { l.addOverlay() }},
		"it was not protected": {prepare: func(l *leftImage) { l.cluster.Current.Protections = nil }},
		"an unreadable record": {prepare: func(l *leftImage) { l.breakPath(l.recordFile()) }, warned: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.wantAside(true)
			l.restoreOverTheName()
			l.must(l.a.node.Libvirt.StartDomain(t.Context(), "web1", 0, nil))
			c.prepare(l)
			log := captureLog(l.a)
			l.a.retireOwn(t.Context(), "web1", apiv1.MovedDisk{Target: "vda", From: l.guestDir() + "/4/vda.raw", To: l.path})
			if _, err := os.Stat(l.aside()); (err != nil) != c.deleted || (log.Len() > 0) != c.warned {
				t.Errorf("got %v and the log %q, want it deleted: %t, and a warning: %t", err, log, c.deleted, c.warned)
			}
		})
	}
}

func TestImageAtTheNameOfASharedOneMayBeInUseElsewhere(t *testing.T) {
	const path = "/share/web1.raw"
	for name, c := range map[string]struct {
		local         bool
		host, newest  string
		err           error
		used, unknown bool
	}{
		"under its name":         {host: "h2", newest: path, used: true},
		"under its new name":     {host: "h2", newest: path + ".hamgr-base", used: true},
		"the guest is on a copy": {host: "h2", newest: "/disks/4/vda.raw"},
		"it is not shared":       {host: "h2", newest: path, local: true},
		"the guest is here":      {host: "h1", newest: path},
		"the guest is undefined": {host: "h2", err: virt.ErrNoDomain},
		"its host is silent":     {host: "h2", err: errors.New("no route to host"), unknown: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.protect(func(p *core.Protection) { p.Primary = c.host })
			l.a.node.Host = func(core.Node) hosts.Host {
				return hosts.Host{Disks: func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
					return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: c.newest}}}, c.err
				}}
			}
			o := image.Own{Path: path, Aside: path + ".hamgr-base", Shared: !c.local}
			if used, err := l.a.usedOn(t.Context(), c.host, "web1", o); used != c.used || (err != nil) != c.unknown {
				t.Errorf("got %t and %v, want %t, and an error: %t", used, err, c.used, c.unknown)
			}
			if got := l.a.takenProblem(t.Context(), "web1", []image.Own{o}); (got == "") != (c.used || c.unknown) {
				t.Errorf("got the problem %q, want one only if the image is known to be unused", got)
			}
		})
	}
}

func TestProblemOfAnOwnImageIsReportedWhenItChanges(t *testing.T) {
	a, g := newAgent(t), &ownGuest{}
	a.reportOwn("u", &ownGuest{}, "nobody listens")
	var got []string
	a.node.ReportProblem = func(subject, problem string) { got = append(got, fmt.Sprint(subject, ": ", problem)) }
	for _, problem := range []string{"", "taken", "taken", ""} {
		a.reportOwn("u", g, problem)
	}
	if want := []string{"own images of u: taken", "own images of u: "}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProblemOfAnOwnImageOutlastsAFailedCheck(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	l.restoreOverTheName()
	l.wantAside(false)
	l.breakPath(filepath.Dir(l.path))
	if err := l.a.tendOwnImages(t.Context(), oldUUID, &ownGuest{problem: l.problem}); err == nil || l.problem == "" {
		t.Errorf("got %v and the problem %q, want both", err, l.problem)
	}
}

func TestImageKeepsItsNameUntilItsPreviousQEMUIsStopped(t *testing.T) {
	for primary, waits := range map[string]bool{"h2": true, "h1": false} {
		t.Run(primary, func(t *testing.T) {
			l, g := newLeftImage(t), &ownGuest{}
			l.addCopy("vda.raw", nil)
			l.protect(func(p *core.Protection) { p.Primary = primary })
			l.a.local.Adopt("web1")
			l.must(l.a.tendOwnImages(t.Context(), oldUUID, g))
			if l.isAside() == waits || (g.host == "") != waits {
				t.Errorf("got aside = %t and the host %q, want another attempt in the next round: %t", l.isAside(), g.host, waits)
			}
		})
	}
}

func TestSetAsideImageIsExamined(t *testing.T) {
	l := newLeftImage(t)
	f, err := os.OpenFile(l.path, os.O_RDWR, 0)
	l.must(err)
	w, err := qcow2.NewWriter(f, 1<<20, "")
	l.must(err)
	l.must(errors.Join(w.Close(), f.Close()))
	l.editImage(func(o *image.Own) { o.Format = "qcow2" })
	l.wantAside(true)
	if o := l.record().Images[0]; !o.Checked {
		t.Errorf("got %+v, want it checked", o)
	}
}

func TestFailedExaminationIsRepeatedAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, g := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}}), &ownGuest{}
		log := captureLog(a)
		want := func(ctx context.Context, when string, warnings int) {
			t.Helper()
			a.examineOwn(ctx, "u", g)
			synctest.Wait()
			if got := strings.Count(log.String(), "could not examine"); got != warnings {
				t.Errorf("%s: got the log %q, want %d warnings", when, log, warnings)
			}
		}
		want(t.Context(), "without a failure", 0)

		check.Must(t, os.MkdirAll(a.node.Libvirt.Images.Own+"/own/u", 0o700)) // The record is unreadable from now on.
		stopped, stop := context.WithCancel(t.Context())
		stop()
		want(stopped, "while the daemon stops", 0)
		want(t.Context(), "at the first failure", 1)
		want(t.Context(), "during the pause", 1)
		synctest.Sleep(examineRetry)
		want(t.Context(), "after the pause", 2)
	})
}

func TestDamagedImageIsReportedWhileItsGuestCouldReturn(t *testing.T) {
	for name, change := range map[string]func(*leftImage){
		"damaged": func(*leftImage) {},
		"retired": func(l *leftImage) { l.editImage(func(o *image.Own) { o.Retired = true }) },
		"deleted": func(l *leftImage) { l.must(os.Remove(l.aside())) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.wantAside(true)
			l.editImage(func(o *image.Own) { o.Damage = "a cluster is used twice" })
			change(l)
			if l.wantAside(true); strings.Contains(l.problem, "a cluster is used twice") != (name == "damaged") {
				t.Errorf("got the problem %q", l.problem)
			}
		})
	}
}
