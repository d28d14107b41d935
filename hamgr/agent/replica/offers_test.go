package replica

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/volume"
)

// offerSite is a site with closed copies of g1, from old to new.
type offerSite struct {
	*site
	copies []*replica
}

func newOfferSite(t *testing.T, sessions ...string) offerSite {
	c := offerSite{site: emptySite(t, core.ModeRestart, t.TempDir())}
	for i, letter := range sessions {
		r := session(t, c.Host, uint64(1+2*i), letter)
		r.disks.Expect(1, 1)
		must(t, errors.Join(r.disks.Commit(1), r.disks.Close()))
		c.copies = append(c.copies, r)
	}
	return c
}

// until returns the time up to which a copy has the guest's writes.
func (c offerSite) until(i int) time.Time { return storage.Inspect(c.copies[i].diskDir()).Until }

func (c offerSite) damage(i int) { must(c.t, os.Remove(c.copies[i].disks.Path(0))) }

// cutPower leaves the newest copy unclean, as a power cut does while it is written to.
func (c offerSite) cutPower() {
	r := session(c.t, c.Host, 5, "c")
	r.disks.Expect(1, 1)
	must(c.t, r.disks.Commit(1))
	_, err := r.disks.Flush()
	must(c.t, err)
	mark := filepath.Join(r.diskDir(), "replica")
	whileOpen, err := os.ReadFile(mark)
	must(c.t, errors.Join(err, r.disks.Close(), os.WriteFile(mark, whileOpen, 0o600)))
	before := storage.BootID
	storage.BootID = func() string { return before() + "+" }
	c.t.Cleanup(func() { storage.BootID = before })
}

// wantBoot accepts an offer, and checks which session's copy is moved into place. An empty session means none.
func (c offerSite) wantBoot(offer core.Spare, session string, wantErr error) {
	c.t.Helper()
	offer.Node = "h2"
	p := c.guest()
	p.Owner, p.Spare = core.Owner{Primary: "h1", Phase: core.Lost, Generation: 9}, offer
	c.put(p)
	to := c.node.Disks().CopyDir(guestOf(p), 8)
	err := c.moveStale(p, to)
	c.work.Wait()
	if got := storage.Inspect(to).Commit.Session; got != session || !errors.Is(err, wantErr) {
		c.t.Errorf("got the copy of session %q and error %v, want %q and %v", got, err, session, wantErr)
	}
	if got, want := c.guest().Spare.Node == "", errors.Is(wantErr, errWorseCopy); got != want {
		c.t.Errorf("got offer withdrawn = %t, want %t", got, want)
	}
}

func TestOfferOfACopyThatIsGone(t *testing.T) {
	newOfferSite(t).wantBoot(core.Spare{}, "", diskstore.ErrNoCopy)
}

func TestOfferOfTheUsersOwnImagesNeedsNoCopy(t *testing.T) {
	c := newOfferSite(t)
	p := c.guest()
	p.Spare = core.Spare{Node: "h2", Ran: true}
	if err := c.moveStale(p, c.node.Disks().CopyDir(guestOf(p), 8)); err != nil {
		t.Errorf("got the error %v, want none", err)
	}
}

func TestOfferIsWithdrawnIfItsCopyHasFailed(t *testing.T) {
	c := newOfferSite(t, "a", "b")
	offer := core.Spare{Of: c.until(1).Add(time.Second)} // Both copies may have been written within one clock tick.
	c.damage(1)
	c.wantBoot(offer, "", errWorseCopy)
}

// The cluster dates a replica by the moment at which it was given up, which is after its last commit.
func TestOfferOutlivesTheFailureOfAnOlderCopy(t *testing.T) {
	c := newOfferSite(t, "a", "b")
	c.damage(0)
	c.wantBoot(core.Spare{Of: c.until(1).Add(time.Second)}, "b", nil)
}

func TestOfferOutlivesAnUnfinishedCopy(t *testing.T) {
	c := newOfferSite(t, "a")
	unfinished := session(t, c.Host, 3, "b")
	defer unfinished.disks.Close()
	c.wantBoot(core.Spare{Of: c.until(0).Add(time.Second)}, "a", nil)
}

func TestOfferOfAnUncleanCopy(t *testing.T) {
	for name, test := range map[string]struct {
		accepted bool
		session  string
		err      error
	}{
		"accepted as unclean": {true, "c", nil},
		"accepted as clean":   {false, "", errWorseCopy},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOfferSite(t)
			c.cutPower()
			c.wantStates(core.CopyUnclean)
			c.wantBoot(core.Spare{Unclean: test.accepted}, test.session, test.err)
		})
	}
}

func TestOfferOfTheDisksThatTheGuestRanFrom(t *testing.T) {
	c := newOfferSite(t, "a")
	c.wantBoot(core.Spare{Ran: true, Of: c.until(0).Add(time.Second)}, "", nil)
	c.wantBoot(core.Spare{Ran: true, Of: c.until(0).Add(-time.Second)}, "a", nil)
}

// defineGuest defines a guest with one image in libvirt's test driver.
func (c *site) defineGuest() (p core.Protection, image string, domain *libvirt.Domain) {
	image = filepath.Join(c.t.TempDir(), "vda.raw")
	must(c.t, os.WriteFile(image, nil, 0o600))
	p, domain = c.defineGuestOn(image)
	return p, image, domain
}

func (c *site) defineGuestOn(image string) (p core.Protection, domain *libvirt.Domain) {
	p.Domain, p.UUID = "owner-of-disks", "699f9ef2-133d-48f6-abb1-be1f57c88a77"
	conn, err := libvirt.NewConnect("test:///default")
	must(c.t, err)
	domain, err = conn.DomainDefineXML(fmt.Sprintf(`<domain type="test"><name>%s</name><uuid>%s</uuid><memory>1024</memory>
		<os><type>hvm</type></os><devices><disk type="file"><driver type="raw"/><source file="%s"/><target dev="vda"/></disk>
		</devices></domain>`, p.Domain, p.UUID, image))
	must(c.t, err)
	c.t.Cleanup(func() {
		_ = domain.Destroy() // It may be stopped.
		err := errors.Join(domain.Undefine(), domain.Free())
		_, closeErr := conn.Close()
		must(c.t, errors.Join(err, closeErr))
	})
	return p, domain
}

func TestOwnDisksAreLostOnlyIfThatIsKnown(t *testing.T) {
	c := newOfferSite(t)
	p, image, domain := c.defineGuest()
	role := core.RolePrimary
	wantLost := func(want bool, when string, states ...core.CopyState) {
		t.Helper()
		var copies []diskstore.Copy
		for _, state := range states {
			copies = append(copies, diskstore.Copy{Copy: protocol.Copy{DiskCopy: core.DiskCopy{Role: role, State: state}}})
		}
		if got := c.hasLostOwnDisks(t.Context(), p, copies); got != want {
			t.Errorf("%s: got lost = %t, want %t", when, got, want)
		}
	}
	wantLost(false, "while its image exists")
	must(t, os.Remove(image))
	wantLost(true, "without its image")
	wantLost(true, "with a failed copy", core.CopyFailed)
	wantLost(false, "with a usable copy", core.CopyFailed, core.CopyOutdated)
	role = core.RoleReplica
	wantLost(true, "with a replica that lacks its hello", core.CopyOutdated)

	must(t, domain.Create())
	wantLost(false, "while it runs")
	must(t, domain.Destroy())

	must(t, c.node.HandoverOf(p.UUID).Store(node.Handover{}))
	wantLost(false, "with the record of a move")
}

func TestOwnDisksBelongToAStoppedGuestWithTheSameUUID(t *testing.T) {
	c := newOfferSite(t)
	p, _, domain := c.defineGuest()
	namesake, undefined := p, p
	namesake.UUID, undefined.Domain = "another", "undefined"
	wantDefined := func(p core.Protection, want bool, wantErr error) {
		t.Helper()
		if got, err := c.hasDefinedDisks(t.Context(), p); got != want || !errors.Is(err, wantErr) {
			t.Errorf("%s with UUID %s: got %t and error %v, want %t and %v", p.Domain, p.UUID, got, err, want, wantErr)
		}
	}
	wantDefined(p, true, nil)
	wantDefined(namesake, false, nil)
	wantDefined(undefined, false, nil)
	must(t, domain.Create())
	wantDefined(p, false, virt.ErrBusy)
	wantDefined(namesake, false, nil)
}

func TestOfferIsWithdrawnOnlyWhenNoCopyIsLeft(t *testing.T) {
	c := newOfferSite(t, "a")
	p := c.guest()
	p.Phase, p.Spare = core.Lost, core.Spare{Node: "h2", Of: c.until(0)}
	c.put(p)
	if c.withdrawLostStale(t.Context(), p) {
		t.Error("got the offer of an intact copy withdrawn, want it kept")
	}
	c.damage(0)
	if !c.withdrawLostStale(t.Context(), p) || c.guest().Spare.Node != "" {
		t.Errorf("got the offer %+v of a damaged copy, want it withdrawn", c.guest().Spare)
	}
}

func TestWhenACopyIsOffered(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*site, *core.Protection)
		want   []core.Kind
	}{
		"the guest is lost":  {func(*site, *core.Protection) {}, []core.Kind{core.SpareFound}},
		"it runs":            {func(_ *site, p *core.Protection) { p.Phase = core.Solo }, nil},
		"it was lost here":   {func(_ *site, p *core.Protection) { p.Primary = "h2" }, nil},
		"its copy is open":   {func(c *site, _ *core.Protection) { c.slots["g1"] = &slot{state: opening} }, nil},
		"the offer is known": {func(_ *site, p *core.Protection) { p.Spare = core.Spare{Node: "h2", Of: time.Now().Add(time.Hour)} }, nil},
		"another host's boot has failed": {
			func(_ *site, p *core.Protection) { p.Spare = core.Spare{Node: "h3", NotBooted: "no bridge"} }, nil,
		},
		"the copy is gone": {func(c *site, _ *core.Protection) { must(t, os.RemoveAll(c.node.Disks().GuestDir(g1))) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := staleSite(t, "a")
			c.edit(func(p *core.Protection) {
				p.Phase, p.Spare = core.Lost, core.Spare{}
				test.change(c, p)
			})
			c.wantTold(c.round, test.want...)
		})
	}
}

func TestFailedBootIsRetriedOnceAMinute(t *testing.T) {
	c, dirs := staleSite(t, "a")
	t.Cleanup(c.close)
	p := c.edit(func(p *core.Protection) { p.Phase, p.Spare.NotBooted = core.Lost, "br0 is missing" })
	j, bootErr := c.janitor(), errors.New("br1 is missing")
	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error { return bootErr }
	retry := func(memory string, want core.Kind, cause string) {
		t.Helper()
		c.rewriteHello(dirs[0], func(h *wire.Hello) { h.DomainXML = strings.Replace(guestXML, "16", memory, 1) })
		j.retried = j.retried.Add(-retryEvery)
		told := c.toldDuring(func() { j.offerStale(t.Context(), c.State(), p); j.offerStale(t.Context(), c.State(), p) })
		if len(told) != 1 || told[0].Kind != want || cause != "" && !strings.Contains(told[0].Spare.NotBooted, cause) {
			t.Errorf("got %+v, want one %s with %q", told, want, cause)
		}
	}
	retry("16", core.SpareFound, "br1")
	bootErr = nil
	retry("100000000", core.SpareFound, "memory")
	retry("16", core.BootSpare, "")
	must(t, os.Remove(dirs[0]+"/hello"))
	if c.tryStale(t.Context(), p) == nil {
		t.Error("got a trial boot without a copy")
	}
}

func TestOwnDisksAreOfferedIfTheyAreTheNewest(t *testing.T) {
	for name, test := range map[string]struct {
		change func(p *core.Protection, image string)
		want   bool
	}{
		"the guest has left this host": {func(*core.Protection, string) {}, true},
		"a replica here is on offer":   {func(p *core.Protection, _ string) { p.Spare.Node = "h2" }, true},
		"other disks are on offer":     {func(p *core.Protection, _ string) { p.Spare = core.Spare{Node: "h3", Ran: true} }, true},
		"they are on offer already":    {func(p *core.Protection, _ string) { p.Spare = core.Spare{Node: "h2", Ran: true} }, false},
		"it has never run here":        {func(p *core.Protection, _ string) { p.Former = "h3" }, false},
		"it has no disks":              {func(p *core.Protection, _ string) { p.Disks = false }, false},
		"its image is gone":            {func(_ *core.Protection, image string) { must(t, os.Remove(image)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := staleSite(t)
			p, image, _ := c.defineGuest()
			p.Disks, p.Former, p.Since, p.Primary, p.Phase = true, "h2", time.Now(), "h1", core.Lost
			test.change(&p, image)
			if got := c.findStale(t.Context(), c.State(), p); got.Ran != test.want {
				t.Errorf("got the offer %+v, want its own disks = %t", got, test.want)
			}
		})
	}
}

func TestWhenAnOfferWithoutACopyIsWithdrawn(t *testing.T) {
	for name, test := range map[string]struct {
		change func(p *core.Protection, image string)
		want   bool
	}{
		"a replica":              {func(*core.Protection, string) {}, true},
		"on another host":        {func(p *core.Protection, _ string) { p.Spare.Node = "h3" }, false},
		"it is being booted":     {func(p *core.Protection, _ string) { p.Phase = core.Recovering }, false},
		"a guest without disks":  {func(p *core.Protection, _ string) { p.Disks = false }, false},
		"a user's image":         {func(p *core.Protection, _ string) { p.Spare.Ran = true }, false},
		"a deleted user's image": {func(p *core.Protection, image string) { p.Spare.Ran = os.Remove(image) == nil }, true},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := staleSite(t)
			p, image, _ := c.defineGuest()
			p.Disks, p.Phase, p.Spare.Node = true, core.Lost, "h2"
			if test.change(&p, image); c.withdrawLostStale(t.Context(), p) != test.want {
				t.Errorf("got withdrawn = %t", !test.want)
			}
		})
	}
}

func TestHostWithdrawsOnlyItsOwnOffer(t *testing.T) {
	c, _ := staleSite(t, "a")
	c.wantTold(func() { c.reportStaleLost(diskstore.Guest{Name: "g1", UUID: "an earlier guest"}, "deleted") })
	c.edit(func(p *core.Protection) { p.Spare.Node = "h3" })
	c.wantTold(func() { c.reportStaleLost(g1, "deleted") })
}

func TestWithdrawalNamesTheFailedCopy(t *testing.T) {
	c, dirs := staleSite(t, "a", "b")
	must(t, errors.Join(os.Truncate(dirs[0]+"/replica", 0), os.Remove(dirs[0]+"/flushed"), os.Remove(dirs[1]+"/vda.raw")))
	c.round()
	c.wantEvent(core.SpareGone, dirs[1])
}

func TestLostStaleReplicaIsWithdrawn(t *testing.T) {
	for cause, path := range map[string]func(*replica) string{
		"vda.raw was deleted": func(s *replica) string { return s.disks.Path(0) },
		"no longer exists":    func(s *replica) string { return filepath.Dir(s.diskDir()) },
	} {
		c, s := newSite(t)
		c.apply(core.Command{Kind: core.GoSolo})
		must(t, s.release(nil))
		if c.round(); c.guest().Spare.Node != "h2" {
			t.Fatal("an intact stale replica was withdrawn")
		}
		c.janitors.Clear() // as after a restart of the daemon
		must(t, os.RemoveAll(path(s)))
		c.round()
		c.wantEvent(core.SpareGone, cause)
	}
}

func TestUnreadableStaleReplicaIsNotWithdrawn(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, errors.Join(s.release(nil), volume.Evict(filepath.Join(s.diskDir(), "replica")), c.volume.FailIO()))
	if c.round(); c.guest().Spare.Node != "h2" {
		t.Error("a failed read counts as the loss of the stale replica")
	}
}
