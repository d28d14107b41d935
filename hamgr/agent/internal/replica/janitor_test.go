package replica

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/storage/wire"
)

func (c *site) janitor() *janitor {
	return &janitor{Host: c.Host, guest: g1, unwanted: map[string]time.Time{}}
}

func TestWhenACopyIsOffered(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*site, *core.Protection)
		want   []core.Kind
	}{
		"the guest is lost":   {func(*site, *core.Protection) {}, []core.Kind{core.SpareFound}},
		"it runs":             {func(_ *site, p *core.Protection) { p.Phase = core.Solo }, nil},
		"it was lost here":    {func(_ *site, p *core.Protection) { p.Primary = "h2" }, nil},
		"its copy is open":    {func(c *site, _ *core.Protection) { c.slots["g1"] = &slot{state: opening} }, nil},
		"an old release runs": {func(c *site, _ *core.Protection) { c.runRelease(core.Since["Kind="+string(core.SpareFound)] - 1) }, nil},
		"the offer is known":  {func(_ *site, p *core.Protection) { p.Spare = core.Spare{Node: "h2", Of: time.Now().Add(time.Hour)} }, nil},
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

func TestUncleanOfferDuringAnUpgrade(t *testing.T) {
	c := newOfferSite(t)
	c.cutPower()
	c.runRelease(core.Since["Spare.unclean"] - 1)
	c.edit(func(p *core.Protection) { p.Phase = core.Lost })
	if told := c.toldDuring(c.round); len(told) != 1 || told[0].Spare.Unclean || !strings.Contains(told[0].Cause, "not crash-consistent") {
		t.Errorf("got %+v, want an offer with the warning in its cause only", told)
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

// A user's own images are not in disk_dir, so the guest has no directory there.
func TestLostGuestGetsAJanitorWithoutCopies(t *testing.T) {
	c, _ := staleSite(t)
	p, _, _ := c.defineGuest()
	p.Disks, p.Former, p.Since, p.Primary = true, "h2", time.Now(), "h1"
	for phase, want := range map[core.Phase]bool{core.Solo: false, core.Lost: true} {
		p.Phase = phase
		c.state.Protections[p.Domain] = p
		c.round()
		if _, got := c.janitors.Load(guestOf(p)); got != want {
			t.Errorf("got a janitor = %t for a guest that is %s", got, phase)
		}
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

func TestWhichCopyReplacesTheGuestsOwnDisks(t *testing.T) {
	ran := core.Spare{Of: time.Now()}
	var demoted, own diskstore.Copy
	demoted.Role, demoted.Info.Commit, demoted.Info.Until = core.RoleReplica, wire.HandoverOf("x"), ran.Of
	own.Role, own.Info.Until = core.RolePrimary, ran.Of.Add(time.Second)
	if !replacesPrimaryCopy(demoted, ran) || replacesPrimaryCopy(own, ran) {
		t.Error("want only the demoted copy booted as a replica")
	}
}

// A primary creates the directory for its overlays before it has any.
func TestEmptyDirectoryIsRemovedUnlessAPrimaryMayFillIt(t *testing.T) {
	for _, test := range []struct {
		primary string
		phase   core.Phase
		stays   bool
	}{{"h1", core.Solo, false}, {"h2", core.Solo, true}, {"h2", core.Protected, false}} {
		c, _ := staleSite(t)
		c.edit(func(p *core.Protection) { p.Primary, p.Phase = test.primary, test.phase })
		must(t, os.MkdirAll(c.node.Disks().CopyDir(g1, 2), 0o700))
		c.round()
		wantExists(t, test.stays, c.node.Disks().GuestDir(g1))
	}
}

func TestOnlyUnusedCopiesWithUniqueWritesAreListedAsKept(t *testing.T) {
	for name, test := range map[string]struct {
		diverged, used, libvirtDown bool
		want                        int
	}{
		"an ordinary stale replica": {},
		"diverged":                  {diverged: true, want: 1},
		"another guest uses it":     {diverged: true, used: true},
		"libvirt is down":           {diverged: true, libvirtDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if test.diverged {
				c.edit(func(p *core.Protection) { p.DisksSince = p.Generation })
			}
			if test.used {
				c.defineGuestOn(dirs[0] + "/vda.raw")
			}
			if test.libvirtDown {
				cancel()
			}
			j := c.janitor()
			if j.tidy(ctx); len(*j.kept.Load()) != test.want {
				t.Errorf("got %+v, want %d copies", *j.kept.Load(), test.want)
			}
		})
	}
}

func TestCopyOfAnUnprotectedGuestExpiresOnlyIfItsHostHasTheDisks(t *testing.T) {
	for name, test := range map[string]struct{ unfinished, reachable, used, deleted bool }{
		"confirmed":   {reachable: true, deleted: true},
		"unreachable": {},
		"unfinished":  {unfinished: true, deleted: true},
		"in use":      {reachable: true, used: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a")
			c.apply(core.Command{Kind: core.Unprotect})
			c.node.Host = func(core.Node) hosts.Host {
				return hosts.Host{Disks: func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
					return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{}}}, map[bool]error{false: os.ErrDeadlineExceeded}[test.reachable]
				}}
			}
			if test.unfinished {
				must(t, errors.Join(os.Remove(dirs[0]+"/flushed"), os.Truncate(dirs[0]+"/replica", 0)))
			}
			if test.used {
				c.defineGuestOn(dirs[0] + "/vda.raw")
			}
			copies, err := c.copiesOf(g1)
			must(t, err)
			j := c.janitor()
			j.unwanted[dirs[0]] = time.Now().Add(-2 * time.Hour)
			if got := j.expire(t.Context(), copies[0], time.Hour, c.State()); got != test.deleted || len(j.unwanted) > 0 {
				t.Errorf("got %t and the retentions %v, want %t and none", got, j.unwanted, test.deleted)
			}
			wantExists(t, !test.deleted, dirs[0])
		})
	}
}

// The guest was lost when its protection ended, so this replica may have its newest writes.
func TestReplicaOfALostGuestIsNotSuperseded(t *testing.T) {
	c, r := protectedSite(t)
	c.node.Host = func(core.Node) hosts.Host {
		return hosts.Host{Disks: func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
			return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{}}}, nil
		}}
	}
	c.edit(func(p *core.Protection) { p.Phase = core.Lost })
	if c.apply(core.Command{Kind: core.Unprotect}); r.superseded() {
		t.Error("the replica would be deleted")
	}
}

func TestWithdrawalNamesTheFailedCopy(t *testing.T) {
	c, dirs := staleSite(t, "a", "b")
	must(t, errors.Join(os.Truncate(dirs[0]+"/replica", 0), os.Remove(dirs[0]+"/flushed"), os.Remove(dirs[1]+"/vda.raw")))
	c.round()
	c.wantEvent(core.SpareGone, dirs[1])
}
