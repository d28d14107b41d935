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

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/poolmarker"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
)

func TestWhyASetAsideImageCanBeDeletedOrNot(t *testing.T) {
	protection := func(change func(*core.Protection)) func(*leftImage) { return func(l *leftImage) { l.protect(change) } }
	edit := func(change func(*image.Own)) func(*leftImage) { return func(l *leftImage) { l.editImage(change) } }
	ended := func(change func(*core.Ended)) func(*leftImage) { return func(l *leftImage) { l.unprotect(change) } }
	// Like a device, the image has kept the name that the guest's definition has for it.
	keepName := func(l *leftImage) {
		l.must(os.Rename(l.aside(), l.path))
		l.editImage(func(o *image.Own) { o.Name, o.Aside = "", o.Path })
	}
	const lastSeen = "yes: it is outdated; the guest's newest disks were last seen on h2"
	for name, c := range map[string]struct {
		prepare func(*leftImage)
		want    string
	}{
		"outdated":     {func(*leftImage) {}, "yes: it is outdated, but the guest can return"},
		"unprotected":  {ended(func(*core.Ended) {}), lastSeen},
		"detached":     {edit(func(o *image.Own) { o.Retired = true }), lastSeen},
		"unfit":        {edit(func(o *image.Own) { o.Unfit = "encrypted" }), lastSeen},
		"an overlay":   {func(l *leftImage) { l.addOverlay() }, "no: the overlay"},
		"in use":       {func(l *leftImage) { l.define(fileDisk(l.aside())) }, "no: a guest uses it"},
		"lost":         {protection(func(p *core.Protection) { p.Phase = core.Lost }), "no: the guest may have to boot"},
		"was lost":     {ended(func(e *core.Ended) { e.Lost = true }), "maybe: it may have writes"},
		"forgotten":    {ended(func(e *core.Ended) { e.UUID = newUUID }), "maybe: it may have writes"},
		"diverged":     {protection(func(p *core.Protection) { p.DisksSince = 4 }), "maybe: it may have writes"},
		"written to":   {func(l *leftImage) { l.must(os.Truncate(l.aside(), 1)) }, "has changed since it was set aside"},
		"adopted":      {edit(func(o *image.Own) { o.Timeline = 0 }), "maybe: the guest left it under an earlier release"},
		"unreadable":   {func(l *leftImage) { l.breakPath(l.aside()) }, "unknown: "},
		"bad overlay":  {func(l *leftImage) { l.breakPath(l.addOverlay()) }, "unknown: "},
		"bad header":   {edit(func(o *image.Own) { o.Format = "qcow2" }), "unknown: EOF"},
		"no libvirt":   {func(l *leftImage) { l.a.node.Libvirt.Close() }, "unknown: "},
		"its old name": {keepName, "yes: "},
		"its old name, and the guest is here": {func(l *leftImage) {
			keepName(l)
			l.protect(func(p *core.Protection) { p.Primary = "h1" })
		}, "no: a guest uses it"},
		"its old name, and the guest is forgotten": {func(l *leftImage) {
			keepName(l)
			l.cluster.Current.Protections = nil
		}, "maybe: it may have writes"},
		"replaced": {
			protection(func(p *core.Protection) { p.Origins = map[string]core.Origin{"vda": {Path: "/new"}} }),
			"maybe: disk vda has had another image",
		},
		"snapshots": {func(l *leftImage) {
			header := qcow2.Header{}.Bytes()
			header[63] = 1 // the number of snapshots
			l.must(os.WriteFile(l.aside(), header, 0o600))
			st, err := os.Stat(l.aside())
			l.must(err)
			l.editImage(func(o *image.Own) {
				o.Format, o.Version.Size, o.Version.Modified = "qcow2", st.Size(), st.ModTime().UnixNano()
			})
		}, "maybe: it is outdated, but no other copy has its snapshots"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.wantAside(true)
			c.prepare(l)
			answer, why := l.a.judgeSetAside(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.record().Images[0], l.cluster.Current)
			if got := fmt.Sprint(answer, ": ", why); !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestWhyACopyCanBeDeletedOrNot(t *testing.T) {
	protected := func(phase core.Phase, backup string) core.State {
		p := core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}}
		p.Owner = core.Owner{Primary: "h2", Backup: backup, Phase: phase, Generation: 5}
		return core.State{Protections: map[string]core.Protection{"web1": p}}
	}
	off := func(spare string, complete bool, receiver string) core.State {
		s := protected(core.Off, "")
		p := s.Protections["web1"]
		p.Spare, p.Transfer = core.Spare{Node: spare, Complete: complete}, core.Transfer{Host: receiver}
		s.Protections["web1"], s.Nodes = p, map[string]core.Node{spare: {Name: spare}}
		return s
	}
	edited := func(change func(*core.Protection)) core.State {
		s := off("h3", true, "")
		p := s.Protections["web1"]
		change(&p)
		s.Protections["web1"] = p
		return s
	}
	duplicated := edited(func(p *core.Protection) { p.Copies = []string{"h1"} })
	here := edited(func(p *core.Protection) { p.Primary = "h1" })
	const replaced = "yes: it is outdated; the guest's newest disks were last seen on h2 and h3"
	endedOn := func(host string) core.State {
		return core.State{Ended: map[string]core.Ended{"web1": {UUID: "u", Primary: host, Generation: 5}}}
	}
	for name, c := range map[string]struct {
		cluster  core.State
		role     core.CopyRole
		state    core.CopyState
		diverged bool
		want     string
	}{
		"unreadable":           {endedOn("h2"), core.RoleReplica, core.CopyUnknown, false, "unknown: a problem"},
		"the replica":          {protected(core.Protected, "h1"), core.RoleReplica, core.CopyUpToDate, false, "no: "},
		"the only spare":       {protected(core.Solo, ""), core.RoleReplica, core.CopyOutdated, false, "no: "},
		"unfinished":           {protected(core.Solo, ""), core.RoleReplica, core.CopyInconsistent, false, "no: "},
		"a third copy":         {protected(core.Protected, "h3"), core.RoleReplica, core.CopyOutdated, false, "yes: it is outdated"},
		"diverged":             {protected(core.Protected, "h3"), core.RolePrimary, core.CopyOutdated, true, "maybe: it may have writes"},
		"replaced while off":   {off("h3", true, ""), core.RoleReplica, core.CopyOutdated, false, replaced},
		"left while off":       {off("h3", true, ""), core.RolePrimary, core.CopyOutdated, false, replaced},
		"off and diverged":     {off("h3", true, ""), core.RolePrimary, core.CopyOutdated, true, "maybe: it may have writes"},
		"off with a duplicate": {duplicated, core.RolePrimary, core.CopyOutdated, false, "no: "},
		"off on this host":     {here, core.RoleReplica, core.CopyOutdated, false, "no: "},
		"off with one copy":    {off("h3", false, ""), core.RoleReplica, core.CopyOutdated, false, "no: "},
		"the second copy":      {off("h1", true, ""), core.RoleReplica, core.CopyUpToDate, false, "no: "},
		"being received":       {off("h3", true, "h1"), core.RoleReplica, core.CopyOutdated, false, "no: "},
		"unprotected":          {endedOn("h2"), core.RoleReplica, core.CopyOutdated, false, "yes: it is outdated"},
		"its last disks":       {endedOn("h1"), core.RolePrimary, core.CopyUpToDate, false, "maybe: it has the last data"},
		"of a guest unknown":   {core.State{}, core.RoleReplica, core.CopyOutdated, false, "maybe: it may have writes"},
	} {
		var found diskstore.Copy
		found.Domain, found.UUID, found.Problem = "web1", "u", "a problem"
		found.DiskCopy = core.DiskCopy{Host: "h1", Role: c.role, State: c.state, Diverged: c.diverged}
		answer, why := judgeCopy(found, c.cluster)
		if got := fmt.Sprint(answer, ": ", why); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// listUnused returns the guest, the kind, the answer and the names of the files of each unused disk.
func (l *leftImage) listUnused(guest string) (lines []string, err error) {
	list, err := l.a.UnusedDisks(l.Context(), guest)
	for _, d := range list {
		line := fmt.Sprint(d.Host, " ", d.Domain, " ", d.Kind, " ", d.Deletable)
		for _, path := range d.Paths {
			line += " " + filepath.Base(path)
		}
		lines = append(lines, line)
	}
	return lines, err
}

func TestWhatAHostListsAsUnused(t *testing.T) {
	const aside, copied = "h1 web1 set-aside yes web1.raw.hamgr-base", "h1 web1 copy yes vda.raw"
	for name, c := range map[string]struct {
		prepare func(*leftImage)
		guest   string
		want    []string
		fails   bool
	}{
		"all guests":    {prepare: func(*leftImage) {}, want: []string{aside, copied}},
		"this guest":    {prepare: func(*leftImage) {}, guest: "web1", want: []string{aside, copied}},
		"another guest": {prepare: func(*leftImage) {}, guest: "web2"},
		"the image is in place": {
			prepare: func(l *leftImage) { l.editImage(func(o *image.Own) { o.IsAside = false }) }, want: []string{copied},
		},
		"the image was deleted": {prepare: func(l *leftImage) { l.must(os.Remove(l.aside())) }, want: []string{copied}},
		"the copy is needed":    {prepare: func(l *leftImage) { l.protect(func(*core.Protection) {}) }, want: []string{aside}},
		"the copy may be in use": {prepare: func(l *leftImage) {
			l.define(fileDisk(l.guestDir() + "/4/vda.raw"))
			l.unprotect(func(e *core.Ended) { e.Lost = true })
		}, want: []string{"h1 web1 set-aside maybe web1.raw.hamgr-base"}},
		"libvirt is not there": {
			prepare: func(l *leftImage) { l.a.node.Libvirt.Close() },
			want:    []string{"h1 web1 set-aside unknown web1.raw.hamgr-base", "h1 web1 copy unknown vda.raw"},
		},
		"a detached disk": {prepare: func(l *leftImage) {
			l.must(storage.SetDetached(l.addCopy("vdb.raw", nil), true))
		}, want: []string{aside, "h1 web1 copy yes vda.raw", "h1 web1 detached maybe vdb.raw"}},
		"unreadable records":   {prepare: func(l *leftImage) { l.breakPath(filepath.Dir(l.recordFile())) }, fails: true},
		"an unreadable record": {prepare: func(l *leftImage) { l.breakPath(l.recordFile()) }, fails: true},
		"unreadable copies":    {prepare: func(l *leftImage) { l.breakPath(l.guestDir()) }, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			close(l.a.ready)
			l.wantAside(true)
			l.addCopy("vda.raw", []byte("data"))
			l.unprotect(func(*core.Ended) {})
			c.prepare(l)
			if got, err := l.listUnused(c.guest); !slices.Equal(got, c.want) || (err != nil) != c.fails {
				t.Errorf("got %q and %v, want %q, and an error: %t", got, err, c.want, c.fails)
			}
		})
	}
}

func TestUnusedDisksAreNotListedBeforeTheAgentHasStarted(t *testing.T) {
	a := newAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := a.UnusedDisks(ctx, ""); err == nil || err.Error() != a.notStarted().Error() {
		t.Errorf("got %v, want %v", err, a.notStarted())
	}
}

func TestOrphanInAPoolIsListed(t *testing.T) {
	if !onOwnHost(t) { // The pool then ends with the test.
		return
	}
	l := newLeftImage(t)
	close(l.a.ready)
	const pool = "/run/pool"
	createPool(t, l.a.node.Libvirt, pool)
	const marker = `{"id":"AAAAAAAA","host":"h1","adopted":["vda.raw"]}`
	l.must(errors.Join(os.WriteFile(filepath.Join(pool, poolmarker.Name), []byte(marker), 0o600),
		os.Mkdir(pool+"/web2.hamgr", 0o700), os.WriteFile(pool+"/web2.hamgr/vda.raw", nil, 0o600)))
	for guest, want := range map[string][]string{"web1": nil, "web2": {"h1 web2 orphaned maybe vda.raw"}} {
		if got, err := l.listUnused(guest); !slices.Equal(got, want) || err != nil {
			t.Errorf("%s: got %q and %v, want %q", guest, got, err, want)
		}
	}
}

func TestLastImageOfAStoppedGuestIsNotDeletable(t *testing.T) {
	for name, failed := range map[string]bool{"two good copies": false, "the storage of its host has failed": true} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.wantAside(true)
			l.cluster.Current.Nodes["h3"] = core.Node{Name: "h3"}
			l.protect(func(p *core.Protection) {
				p.Phase, p.Disks, p.Spare = core.Off, true, core.Spare{Node: "h3", Complete: true}
				if failed { // It has moved from h1 while it was off, and has no other copy yet.
					p.Spare = core.Spare{Node: "h1", Ran: true}
				}
			})
			s := l.cluster.Current
			if failed {
				part := core.Part{
					Kind: core.StoragePart, Name: "sda", Pools: []string{""}, Guests: []string{"web1"}, Health: core.HealthFailed,
				}
				s.Parts = map[string][]core.PartRecord{"h2": {{Part: part}}}
			}
			if _, got := s.FailedStorage(s.Protections["web1"], "h2"); got != failed {
				t.Fatalf("got failed storage: %t, want %t", got, failed)
			}
			answer, why := l.a.judgeSetAside(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.record().Images[0], s)
			if (answer == apiv1.DeletableYes) == failed {
				t.Errorf("got %s: %s", answer, why)
			}
		})
	}
}
