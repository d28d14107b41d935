package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/replica/diskread"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func (c ownSite) ownRecord() string { return filepath.Join(c.node.DiskDir, "own", "u") }

func (c ownSite) own() image.Own {
	images, err := image.OwnImages(c.node.Libvirt, "u")
	must(c.t, err)
	return images["vda"]
}

func (c ownSite) base() storage.Base {
	base, err := node.BaseFor(c.t.Context(), c.own())
	must(c.t, err)
	return base
}

// hide makes each access to a file fail, until the result is called.
func (c *site) hide(path string) (undo func()) {
	must(c.t, errors.Join(os.Rename(path, path+".hidden"), os.Symlink(path, path)))
	return func() { must(c.t, os.Rename(path+".hidden", path)) }
}

func (c ownSite) changeBase() { must(c.t, os.Truncate(c.aside, 4096)) }

// afterTheMove opens the replica of the first session after the move.
func (c ownSite) afterTheMove() *replica { return c.openSession("b", vda(64, 1), c.move.Moment()) }

// countedBases opens bases that are full of ones, but claim to be empty if they are asked.
type countedBases struct {
	opened, closed atomic.Int32
	err, surveyErr error
}

func (b *countedBases) open(context.Context, storage.Base, time.Duration) (BaseReader, error) {
	if b.opened.Add(1); b.err != nil {
		return nil, b.err
	}
	return b, nil
}

func (b *countedBases) Size() uint64 { return 64 * unit }
func (b *countedBases) Close() error { b.closed.Add(1); return nil }

func (b *countedBases) NextData(uint64) (uint64, uint64, error) {
	return sparse.None, sparse.None, b.surveyErr
}

func (b *countedBases) ReadAt(p []byte, _ int64) (int, error) {
	return copy(p, slices.Repeat([]byte{1}, len(p))), nil
}

var sumOfOnes = wire.Sums{Sums: []wire.Sum{wire.SumOf(slices.Repeat([]byte{1}, wire.SumBlock))}}

func TestWhichSessionsGetABase(t *testing.T) {
	shared := wire.Disk{Target: "vdb", Backing: &wire.Image{File: "/share/b"}}
	for name, test := range map[string]struct {
		change func(ownSite, *wire.Hello)
		bases  int
		logged string
	}{
		"an ordinary one":      {change: func(ownSite, *wire.Hello) {}, bases: 1},
		"a new disk":           {change: func(_ ownSite, h *wire.Hello) { h.Disks = append(h.Disks, wire.Disk{Target: "vdb"}) }, bases: 1},
		"no disks":             {change: func(c ownSite, h *wire.Hello) { c.changeBase(); h.Disks = nil }},
		"a disk is on a share": {change: func(_ ownSite, h *wire.Hello) { h.Disks = append(h.Disks, shared) }},
		"a smaller disk":       {change: func(_ ownSite, h *wire.Hello) { h.Disks[0].Size -= 512 }, logged: "is larger than"},
		"a partial sector":     {change: func(_ ownSite, h *wire.Hello) { h.Disks[0].Size++ }, logged: "no overlay can have"},
		"a changed image":      {change: func(c ownSite, _ *wire.Hello) { c.changeBase() }, logged: "has changed"},
		"a seed":               {change: func(c ownSite, h *wire.Hello) { c.changeBase(); h.Seed = true }},
		"an unknown template":  {change: func(c ownSite, _ *wire.Hello) { c.hide(c.template) }, logged: "symbolic links"},
		"failed storage":       {change: func(c ownSite, _ *wire.Hello) { c.node.Storage.NoteFailure(c.aside, "worn out") }, logged: "worn out"},
	} {
		c, hello := newOwnSite(t), wire.Hello{Domain: "g1", UUID: "u", DomainXML: guestXML, Disks: vda(64, 1)}
		test.change(c, &hello)
		var got storage.Bases
		log := c.loggedDuring(func() { got = c.mustBases(hello) })
		if len(got) != test.bases || !strings.Contains(log, test.logged) || (log == "") != (test.logged == "") {
			t.Errorf("%s: got %v and the log %q, want %d bases and %q", name, got, log, test.bases, test.logged)
		}
	}
}

func TestBaseIsOpenedUnlessACopyLiesOnIt(t *testing.T) {
	for name, test := range map[string]struct {
		size         uint64
		inUse, fails bool
		opens        int32
	}{
		"a new base":          {size: unit, opens: 1},
		"it cannot be opened": {size: unit, opens: 1, fails: true},
		"it is in use":        {size: unit, inUse: true},
		"its size is unknown": {inUse: true, opens: 1},
	} {
		c, bases := newOwnSite(t), &countedBases{err: map[bool]error{true: io.ErrClosedPipe}[test.fails]}
		o, copies := c.own(), []diskstore.Copy{{}}
		if c.OpenBase, o.Size = bases.open, test.size; test.inUse {
			copies[0].Info.Bases = storage.Bases{c.base()}
		}
		_, err := c.baseOf(t.Context(), "u", vda(64, 1)[0], o, copies)
		if !errors.Is(err, bases.err) || bases.opened.Load() != test.opens || err == nil && bases.closed.Load() != test.opens {
			t.Errorf("%s: got %v after %d opens and %d closes, want %d", name, err, bases.opened.Load(), bases.closed.Load(), test.opens)
		}
	}

	long := image.Own{Aside: strings.Repeat("/a", 512), Format: "raw"}
	if _, err := newOwnSite(t).baseOf(t.Context(), "u", vda(64, 1)[0], long, nil); err == nil {
		t.Error("got no error for a path that does not fit into a header")
	}
}

func TestWhenASessionWaitsForItsImages(t *testing.T) {
	former := func(c ownSite) { c.edit(func(p *core.Protection) { p.Former = "h2" }) }
	primaryCopy := diskstore.Copy{}
	primaryCopy.Role = core.RolePrimary
	for name, test := range map[string]struct {
		prepare      func(ownSite)
		hello        wire.Hello
		copies       []diskstore.Copy
		aside, stops bool
		waits        bool
	}{
		"this host is not fenced": {prepare: former, waits: true},
		"a copy still runs here":  {prepare: func(c ownSite) { c.edit(func(p *core.Protection) { p.Copies = []string{"h2"} }) }, waits: true},
		"it has run from a copy":  {prepare: former, copies: []diskstore.Copy{primaryCopy}, waits: true},
		"its QEMU has the image": {prepare: func(c ownSite) {
			f, err := os.Open(c.own().Path)
			must(t, errors.Join(err, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})))
			t.Cleanup(func() { f.Close() })
		}, waits: true},
		"it is set aside already": {prepare: former, aside: true},
		"a seed":                  {prepare: former, hello: wire.Hello{Seed: true}},
		"the last writes":         {prepare: former, hello: wire.Hello{Last: true}},
		"the daemon stops":        {prepare: former, stops: true},
		"the guest is lost":       {prepare: func(c ownSite) { c.edit(func(p *core.Protection) { p.Phase = core.Lost }) }},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOwnSite(t)
			if !test.aside {
				must(t, os.Rename(c.aside, c.own().Path))
				c.recordImageAs(func(o *image.Own) { o.IsAside, o.Aside = false, "" })
			}
			test.prepare(c)
			test.hello.Domain, test.hello.UUID, test.hello.DomainXML = "g1", "u", guestXML
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), map[bool]time.Duration{false: time.Minute}[test.stops])
				defer cancel()
				began := time.Now()
				_, err := c.awaitOwnImages(ctx, test.hello, test.copies)
				if took := time.Since(began); (took > 0) != test.waits || took > setAsideWait+time.Second {
					t.Errorf("got %v after %v, want a wait of %v: %t", err, took, setAsideWait, test.waits)
				}
			})
		})
	}
}

func TestWhichCopiesFailWithTheirBase(t *testing.T) {
	for name, test := range map[string]struct {
		change func(ownSite, *diskstore.Copy)
		fails  bool
	}{
		"a replica":              {func(ownSite, *diskstore.Copy) {}, true},
		"without its hello":      {func(_ ownSite, c *diskstore.Copy) { c.Info.Hello = nil }, true},
		"its disk was detached":  {func(_ ownSite, c *diskstore.Copy) { c.Info.Hello.Disks[0].Target = "vdb" }, false},
		"a primary copy":         {func(_ ownSite, c *diskstore.Copy) { c.Role = core.RolePrimary }, false},
		"without a commit":       {func(_ ownSite, c *diskstore.Copy) { c.Info.Commit.Session = "" }, false},
		"it has failed already":  {func(_ ownSite, c *diskstore.Copy) { c.State = core.CopyFailed }, false},
		"its state is unknown":   {func(_ ownSite, c *diskstore.Copy) { c.State = core.CopyUnknown }, false},
		"the record is unknown":  {func(c ownSite, _ *diskstore.Copy) { c.hide(c.ownRecord()) }, false},
		"the storage has failed": {func(c ownSite, _ *diskstore.Copy) { c.node.Storage.NoteFailure(c.aside, "worn out") }, false},
	} {
		c := newOwnSite(t)
		found := diskstore.Copy{Info: storage.Info{
			Bases: storage.Bases{c.base()}, Commit: wire.Moment{Session: "a"}, Hello: &wire.Hello{Disks: vda(64, 1)}, Until: time.Now(),
		}}
		found.UUID, found.Role, found.State = "u", core.RoleReplica, core.CopyOutdated
		c.changeBase()
		test.change(c, &found)
		if c.failIfBaseLost(&found); (found.Problem != "") != test.fails {
			t.Errorf("%s: got the problem %q, want one: %t", name, found.Problem, test.fails)
		}
	}
}

func TestOpenReplicaFailsOnlyIfItsBaseIsLost(t *testing.T) {
	for name, test := range map[string]struct {
		change func(ownSite)
		want   error
	}{
		"unchanged":  {func(ownSite) {}, nil},
		"changed":    {ownSite.changeBase, node.ErrBaseLost},
		"unreadable": {func(c ownSite) { c.hide(c.aside) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOwnSite(t)
			r := c.afterTheMove()
			test.change(c)
			r.disks.Close()
			disks, err := storage.CreateDisksIn(t.TempDir(), "b", r.hello.Disks, nil, r.disks.Bases()...)
			must(t, err)
			defer disks.Close()
			synctest.Test(t, func(t *testing.T) {
				stream, cancel := context.WithTimeout(t.Context(), baseInterval*3/2)
				defer cancel()
				(&replica{host: c.Host, node: c.node, hello: r.hello, disks: disks, stream: stream}).watchBases()
			})
			if err := disks.Check(); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}

func TestReplicaOverABaseIsTestStartedSurveyedAndWatched(t *testing.T) {
	c, bases := newOwnSite(t), &countedBases{}
	c.OpenBase = bases.open
	var under image.Image
	c.TryBoot = func(_ context.Context, _ *virt.Host, spec standby.Spec) error {
		under = spec.Under["vda"]
		return nil
	}
	hello := c.nextHello()
	hello.Disks, hello.DomainXML = vda(64, 1), guestXML
	r := newReplica(c.Host, hello)
	defer func() { must(t, r.release(nil)) }()
	must(t, r.open())
	if under.Path != c.aside {
		t.Errorf("got a test start over %q, want %s", under.Path, c.aside)
	}
	check.Until(t, "the holes of the base are known", func() bool {
		next, err := r.disks.NextLeftover(wire.Sums{})
		return next == 64*unit && err == nil
	})
	check.Until(t, "the base is watched", func() bool { return isRunning("watchBases") })
}

// isRunning reports whether a goroutine is in a method of replica.
func isRunning(method string) bool {
	stacks := make([]byte, 1<<20)
	return strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "(*replica)."+method+"(")
}

func TestStartThatCannotOpenTheBaseLeadsToARawReplica(t *testing.T) {
	for _, boot := range []bool{false, true} {
		c := newOwnSite(t)
		denied := fmt.Errorf("open %s: Permission denied", c.aside)
		c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error { return denied }
		c.startStandby = func(context.Context, *virt.Host, standby.Spec) (*standby.Standby, qemu, error) {
			return nil, nil, denied
		}
		c.owner = &cluster{site: c.site}
		hello := c.nextHello()
		hello.Disks, hello.DomainXML, hello.Boot, hello.MemoryBytes = vda(64, 1), guestXML, boot, guestMemory
		r := newReplica(c.Host, hello)
		if err := r.open(); !errors.Is(err, denied) {
			t.Errorf("got %v, want %v", err, denied)
		}
		if must(t, r.release(nil)); len(c.mustBases(hello)) > 0 {
			t.Errorf("boot = %t: got the same base again", boot)
		}
	}
}

func TestFailedSurveyIsOnlyLogged(t *testing.T) {
	for name, test := range map[string]struct {
		bases          *countedBases
		stopped, warns bool
		closes         int32
	}{
		"surveyed":   {bases: &countedBases{}, closes: 1},
		"not opened": {bases: &countedBases{err: io.ErrClosedPipe}, warns: true},
		"not read":   {bases: &countedBases{surveyErr: io.ErrClosedPipe}, warns: true, closes: 1},
		"stopped":    {bases: &countedBases{}, stopped: true, closes: 1},
	} {
		c := emptySite(t, core.ModeRestart, t.TempDir())
		c.OpenBase = test.bases.open
		hello := wire.Hello{Disks: append(vda(1, 0), wire.Disk{Target: "vdb", Size: unit})}
		disks, err := storage.CreateDisksIn(t.TempDir(), "a", hello.Disks, nil, storage.Base{Target: "vdb", Image: wire.Image{File: "/b"}})
		must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		if test.stopped {
			cancel()
		}
		log := c.loggedDuring(func() { c.surveyBases(ctx, hello, disks) })
		if (log != "") != test.warns || test.bases.opened.Load() != 1 || test.bases.closed.Load() != test.closes {
			t.Errorf("%s: got the log %q, %d opens and %d closes", name, log, test.bases.opened.Load(), test.bases.closed.Load())
		}
		cancel()
		must(t, disks.Close())
	}
}

func TestEachOverlayIsComparedWithItsBase(t *testing.T) {
	c, bases := emptySite(t, core.ModeRestart, t.TempDir()), &countedBases{}
	c.OpenBase = bases.open
	hello, below := wire.Hello{Disks: []wire.Disk{{Target: "vda"}, {Target: "vdb"}}}, storage.Bases{{Target: "vdb"}}
	older := emptyBase{size: 1}
	want := func(given []storage.Older, want ...storage.Older) {
		t.Helper()
		if got := c.withBases(t.Context(), hello, below, given); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	want(nil, emptyDisk{}, bases)
	want([]storage.Older{older, emptyDisk{}}, older, bases)
	bases.err = io.ErrClosedPipe
	want(nil, emptyDisk{}, emptyDisk{})
}

func TestFailoverComparesTheOverlayWithItsBase(t *testing.T) {
	c := newOwnSite(t)
	c.OpenBase = new(countedBases).open
	var r *replica
	log := c.loggedDuring(func() { r = c.openSession("b", vda(64, 1)) })
	if missing, err := r.disks.Differ(sumOfOnes); err != nil || missing[0] || !r.cause.untracked || strings.Contains(log, "no older copy") {
		t.Errorf("got missing = %v (%v), the cause %+v and the log %q, want a block from the base", missing, err, r.cause, log)
	}
}

func TestSeedIsComparedWithItsBase(t *testing.T) {
	c := newOwnSite(t)
	c.OpenBase = new(countedBases).open
	synctest.Test(t, func(t *testing.T) {
		disks, err := storage.CreateDisksIn(t.TempDir(), "a", vda(64, 1), nil, c.base())
		must(t, err)
		defer disks.Close()
		began := time.Now()
		(&Host{node: c.node, OpenBase: c.OpenBase}).prepareSeedOverBases(t.Context(), wire.Hello{Disks: vda(64, 1)}, disks)
		if next, err := disks.NextLeftover(wire.Sums{}); next != 64*unit || err != nil || time.Since(began) > 0 {
			t.Errorf("got data from %d on (%v) after %v, want none at once", next, err, time.Since(began))
		}
	})
}

// greetWithSeed starts a seed from h3, which lasts until the test ends.
func (c *site) greetWithSeed() (*wire.Sender, wire.Accepted) {
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced}, core.Command{Kind: core.Seed, Backup: "h2"})
	near, far := check.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		in := &receiver{host: c.Host, conn: far, wire: wire.NewReceiver(far)}
		in.hello, _ = in.wire.Hello()
		in.receiveSeed("h3")
	}()
	c.t.Cleanup(func() {
		near.Close()
		check.Receive(c.t, ended, "the seed ends")
		c.close()
	})

	sender := wire.NewSender(near)
	accepted, err := sender.Hello(c.t.Context(),
		wire.Hello{Seed: true, Domain: "g1", UUID: "u", Generation: c.guest().Generation, Disks: vda(64, 1)})
	must(c.t, err)
	return sender, accepted
}

func TestSeedNeedsOnlyWhatItsBaseLacks(t *testing.T) {
	c := newOwnSite(t)
	c.OpenBase = new(countedBases).open
	sender, _ := c.greetWithSeed()
	must(t, sender.Sums(t.Context(), sumOfOnes))
	if missing, err := sender.Differ(t.Context()); err != nil || missing[0] {
		t.Errorf("got missing = %v and %v, want a block from the base", missing, err)
	}
}

func TestNewRawSeedIsNotCompared(t *testing.T) {
	if _, accepted := emptySite(t, core.ModeRestart, t.TempDir()).greetWithSeed(); accepted.Older {
		t.Error("got a request for checksums")
	}
}

func TestBaseIsOpenedThroughLibvirt(t *testing.T) {
	c := emptySite(t, core.ModeRestart, t.TempDir())
	c.node.Libvirt.Close()
	if _, err := c.OpenBase(t.Context(), storage.Base{Target: "vda"}, time.Second); err == nil {
		t.Error("got no error without libvirt")
	}
}

func TestVerificationKnowsTheBasesOfItsReplica(t *testing.T) {
	c := newOwnSite(t)
	r := c.openSession("b", vda(64, 1))
	write(t, r)
	c.commit(r)
	job, err := r.openView("key")
	must(t, err)
	defer c.views.Close()
	defer c.endSession(r) // Otherwise Close waits for the lease.
	if got := job.State().Bases; !slices.Equal(got, storage.Bases{c.base()}) {
		t.Errorf("got the bases %v, want %v", got, c.base())
	}
}

func TestEncryptedDiskGetsNoCopyInAPlainDiskDir(t *testing.T) {
	c := smallSite(t)
	c.edit(func(p *core.Protection) { p.Encrypted = []string{"vda"} })
	if _, _, err := c.openCopy(c.nextHello()); err == nil || !strings.Contains(err.Error(), "must stay encrypted") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestReplicaIsNotContinuedWithoutItsBase(t *testing.T) {
	for name, test := range map[string]struct {
		change func(ownSite, *replica) wire.Hello
		want   protocol.Resync // empty if the session is refused
		cause  string
	}{
		"the base is there": {func(c ownSite, _ *replica) wire.Hello { return c.nextHello() }, protocol.ResyncBitmap, ""},
		"it is out of reach": {
			func(c ownSite, _ *replica) wire.Hello { c.hide(c.aside); return c.nextHello() }, protocol.ResyncFull, "was unavailable",
		},
		"so, in the same generation": {func(c ownSite, r *replica) wire.Hello { c.hide(c.aside); return r.hello }, "", ""},
		"it has changed": {
			func(c ownSite, _ *replica) wire.Hello { c.changeBase(); return c.nextHello() }, protocol.ResyncFull, "had failed",
		},
	} {
		c := newOwnSite(t)
		r := c.afterTheMove()
		c.endSession(r)
		hello := test.change(c, r)
		hello.Disks, hello.Known = vda(64, 1), []wire.Moment{c.move.Moment()}
		var cause resyncCause
		d, got, err := c.openCopyAndExplain(hello, c.mustBases(hello), &cause)
		if got != test.want || (err != nil) != (got == "") || !strings.Contains(cause.text, test.cause) {
			t.Errorf("%s: got %q, %v and the cause %q, want %q and %q", name, got, err, cause.text, test.want, test.cause)
		}
		if d != nil {
			must(t, d.Close())
		}
	}
}

func TestUnfinishedOverlayIsContinuedOverANewBase(t *testing.T) {
	c := newOwnSite(t)
	r := c.openSession("a", vda(64, 1))
	write(t, r)
	c.endSession(r)
	c.recordImageAs(func(o *image.Own) { o.Stamp = "merged into" })
	wantForm(t, c.openSession("b", vda(64, 1)), "vda.own.qcow2", protocol.ResyncResume)
}

func TestCopyLiesOnThePlansBases(t *testing.T) {
	first, second := storage.Base{Target: "vda", ID: "first"}, storage.Base{Target: "vda", ID: "second"}
	p := plan{hello: wire.Hello{Disks: vda(64, 1)}, bases: storage.Bases{first}}
	for base, want := range map[storage.Base]bool{first: true, second: false, {Target: "detached"}: true} {
		if got := p.liesOn(diskstore.Copy{Info: storage.Info{Bases: storage.Bases{base}}}); got != want {
			t.Errorf("%+v: got %t, want %t", base, got, want)
		}
	}
}

func TestOnlyOverlaysAreAssumedToNeedNoSpace(t *testing.T) {
	disks := []wire.Disk{{Target: "vda", Allocated: 7}, {Target: "vdb", Allocated: 9}}
	if got := withoutBases(disks, storage.Bases{{Target: "vda"}}); got[0].Allocated != 0 || got[1].Allocated != 9 || disks[0].Allocated != 7 {
		t.Errorf("got %+v from %+v, want no space for vda, and no other change", got, disks)
	}
}

func TestRawSeedNeedsItsSpaceAlthoughThereIsABase(t *testing.T) {
	c, _ := staleSite(t)
	hello := wire.Hello{Seed: true, Domain: "g1", UUID: "u", Generation: 2, Disks: vda(64, 1<<30)}
	claim := storage.NewClaim(storage.PrioritySeed, nil)
	p, err := c.planFor(hello, claim, failedAttempt{}, storage.Base{Target: "vda"})
	must(t, err)
	disks, err := storage.CreateDisksIn(p.dir, "a", hello.Disks, nil)
	must(t, err)
	defer disks.Close()
	if err := c.continueCopy(p, claim, disks); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}

func TestSizeOfARawReplicaIsThatOfItsFiles(t *testing.T) {
	c, _ := staleSite(t)
	if got := c.openSession("a", vda(64, 60)).size(); got >= 60*unit {
		t.Errorf("got %d bytes for an empty replica", got)
	}
}

func TestRawDiskIsStartedWithoutABase(t *testing.T) {
	c, _ := staleSite(t)
	if r := c.openSession("a", vda(64, 1)); len(specOf(r.hello, r.disks).Under) > 0 {
		t.Errorf("got %v below a raw image", specOf(r.hello, r.disks).Under)
	}
}

func TestNoTrialBootTouchesABaseOnFailedStorage(t *testing.T) {
	c, boots := newOwnSite(t), 0
	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error { boots++; return nil }
	base := c.base()
	base.File = smallSite(t).node.DiskDir + "/base"
	disks, err := storage.CreateDisksIn(t.TempDir(), "a", vda(64, 1), nil, base)
	must(t, errors.Join(err, os.WriteFile(base.File, nil, 0o600)))
	defer disks.Close()
	for range 2 {
		r := &replica{host: c.Host, node: c.node, disks: disks, hello: wire.Hello{Domain: "g1", UUID: "u", Boot: true, Disks: vda(64, 1)}}
		if must(t, r.checkBootable(t.Context())); boots != 1 {
			t.Errorf("got %d boots, want only the one before the failure", boots)
		}
		c.node.Storage.NoteFailure(base.File, "worn out")
	}
}

func TestReadersOfAReplicaKnowItsBases(t *testing.T) {
	c := newOwnSite(t)
	r := c.afterTheMove()
	write(t, r)
	c.commit(r)
	check.Until(t, "the resync is merged", func() bool { merged, _ := r.disks.Merged(); return merged })
	enlist(r)
	want := func(phase core.Phase) {
		t.Helper()
		s := &diskread.Reader{Node: c.node}
		must(t, c.takeSnapshot(c.edit(func(p *core.Protection) { p.Phase = phase }), s))
		if s.Close(); !slices.Equal(s.Bases, storage.Bases{c.base()}) {
			t.Errorf("%s: got the bases %v, want %v", phase, s.Bases, c.base())
		}
	}
	want(core.Protected)
	must(t, r.release(nil))
	delete(c.slots, "g1")
	want(core.Off)
	check.Until(t, "the files are closed", func() bool { return c.openFiles() == 0 })
}

func TestStaleReplicaIsTestStartedOverItsBase(t *testing.T) {
	c := newOwnSite(t)
	var under image.Image
	c.TryBoot = func(_ context.Context, _ *virt.Host, spec standby.Spec) error {
		under = spec.Under["vda"]
		return io.ErrClosedPipe
	}
	if err := c.startBoot(t.Context(), wire.Hello{Disks: vda(64, 1)}, t.TempDir(), c.base()); !errors.Is(err, io.ErrClosedPipe) || under.Path != c.aside {
		t.Errorf("got %v from a start over %q, want its failure over %s", err, under.Path, c.aside)
	}
}

func (c *site) mustBases(hello wire.Hello) storage.Bases {
	bases, err := c.basesFor(hello)
	must(c.t, err)
	return bases
}
