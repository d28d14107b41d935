package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// movingSite has the stale overlay of a guest whose disks are being moved. The base is full of ones.
type movingSite struct {
	ownSite
	bases   *countedBases
	overlay string
	pools   map[string]string
}

var staleCommit = wire.Moment{Session: "b", Epoch: 1}

func newMovingSite(t *testing.T) movingSite {
	c := movingSite{ownSite: newOwnSite(t), bases: &countedBases{surveyErr: io.EOF}}
	r := c.afterTheMove()
	write(t, r)
	c.commit(r)
	c.flush(r)
	c.endSession(r)
	c.overlay, c.OpenBase = r.disks.Path(0), c.bases.open
	return c
}

func (c movingSite) retire() {
	c.edit(func(p *core.Protection) { p.Origins = map[string]core.Origin{"vda": {Path: "/moved", Host: "h1"}} })
}

func (c movingSite) ask(start bool) uint64 {
	c.t.Helper()
	left, err := c.FlattenReplica(c.t.Context(), "g1", c.guest().Generation, start, c.pools)
	must(c.t, err)
	return left
}

// flattenAll returns the log of a whole attempt.
func (c movingSite) flattenAll() string { return c.loggedDuring(func() { c.ask(true) }) }

// heldBase is a base whose reads from its middle on wait for release, or until its reader is cancelled.
type heldBase struct {
	*countedBases
	ctx     context.Context
	release chan struct{}
}

func (b heldBase) ReadAt(p []byte, at int64) (int, error) {
	if at >= 32*unit {
		select {
		case <-b.release:
		case <-b.ctx.Done():
			return 0, b.ctx.Err()
		case <-time.After(check.Patience):
			return 0, os.ErrDeadlineExceeded
		}
	}
	return b.countedBases.ReadAt(p, at)
}

// flattenPart returns when a part of the disk has been flattened. The rest waits for release.
func (c movingSite) flattenPart() (release func()) {
	held := make(chan struct{})
	c.OpenBase = func(ctx context.Context, _ storage.Base, _ time.Duration) (BaseReader, error) {
		c.bases.opened.Add(1)
		return heldBase{c.bases, ctx, held}, nil
	}
	if c.ask(true) == 0 {
		c.t.Fatal("got nothing left at the start, want some bytes")
	}
	check.Until(c.t, "the copy is under way", func() bool { return c.ask(false) > 32*unit })
	return func() { close(held) }
}

func (c movingSite) overlaysOnBase() []string {
	above, err := image.OverlaysOn(c.t.Context(), c.node.Libvirt, "u", c.own())
	must(c.t, err)
	return above
}

func TestFlattenedReplicaIsResumedFromABitmap(t *testing.T) {
	for below, surveyErr := range map[byte]error{0: nil, 1: io.EOF} { // A base that reports no data is not read.
		c := newMovingSite(t)
		c.bases.surveyErr = surveyErr
		if log := c.flattenAll(); !strings.Contains(log, "flattened the replica") || c.ask(false) != 0 || c.bases.closed.Load() != 1 {
			t.Fatalf("got the log %q and %d closed bases, want a finished copy", log, c.bases.closed.Load())
		}
		if n := c.openFiles(); n > 0 {
			t.Errorf("got %d open files, want none", n)
		}
		c.retire()
		r := c.openSession("c", vda(64, 1), staleCommit)
		wantForm(t, r, "vda.raw", protocol.ResyncBitmap)
		got, err := os.ReadFile(r.disks.Path(0))
		must(t, err)
		want := slices.Repeat([]byte{below}, 64*unit)
		copy(want, slices.Repeat([]byte{1}, inflight.RequestSize)) // The request with the overlay's data reads the base anyway.
		if copy(want, strings.Repeat("b", 4096)); !bytes.Equal(got, want) {
			t.Errorf("the raw replica differs from the overlay on a base of %d", below)
		}

		write(t, r)
		c.commit(r)
		if above := c.overlaysOnBase(); !slices.Equal(above, []string{c.overlay}) {
			t.Errorf("got the overlays %v before the first flush, want the stale one", above)
		}
		if c.flush(r); len(c.overlaysOnBase()) > 0 {
			t.Error("the stale overlay has outlived the first flush")
		}
	}
}

func TestReplicaStaysAnOverlayAfterAFailedMove(t *testing.T) {
	c := newMovingSite(t)
	c.flattenAll()
	r := c.openSession("c", vda(64, 1), staleCommit)
	wantForm(t, r, "vda.own.qcow2", protocol.ResyncBitmap)
	write(t, r)
	c.commit(r)
	check.Until(t, "the resync is merged", func() bool { merged, _ := r.disks.Merged(); return merged })
	c.flush(r)
	c.wantStates(core.CopyUpToDate)
}

func TestSeedOfAnotherSessionIsUsedBesideAnOverlay(t *testing.T) {
	c := newMovingSite(t)
	c.edit(func(p *core.Protection) { p.Generation++ })
	d, _, err := c.openCopyAndExplain(wire.Hello{
		Seed: true, Domain: "g1", UUID: "u", Generation: c.guest().Generation, Session: "s", Disks: vda(64, 1),
	}, nil, new(resyncCause))
	must(t, err)
	later := wire.Moment{Session: "s", Epoch: 1}
	must(t, errors.Join(d.Reached(later), d.Close()))
	wantForm(t, c.openSession("c", vda(64, 1), later), "vda.raw", protocol.ResyncBitmap)
}

func TestCauseOfAComparisonNamesAFormerImage(t *testing.T) {
	for want, change := range map[string]func(movingSite){
		"was no longer the guest's own": movingSite.retire,
		"was unavailable":               func(c movingSite) { c.node.Storage.NoteFailure(c.aside, "worn out") },
	} {
		c := newMovingSite(t)
		change(c)
		if r := c.openSession("c", vda(64, 1), staleCommit); !strings.Contains(r.cause.text, "the image below the copy on h2 "+want) {
			t.Errorf("got the cause %q, want %q", r.cause.text, want)
		}
	}
}

func TestUnfitReplicaIsNotFlattened(t *testing.T) {
	for want, change := range map[string]func(movingSite){
		"has diverged":     func(c movingSite) { c.edit(func(p *core.Protection) { p.DisksSince = p.Generation }) },
		"no bootable copy": func(c movingSite) { c.changeBase() },
		"outside the":      func(c movingSite) { c.release() },
		"no QEMU":          func(c movingSite) { c.bases.err = errors.New("no QEMU") },
		"no space left":    func(c movingSite) { c.changeStoredHello(func(h *wire.Hello) { h.Disks[0].Allocated = 1 << 60 }) },
		"cannot be resumed": func(c movingSite) {
			must(t, os.WriteFile(c.beside("replica"), []byte(`{"session":"b","epoch":1}`), 0o600))
		},
		"has no overlays": func(c movingSite) {
			c.retire()
			r := c.openSession("c", vda(64, 1))
			write(t, r)
			c.commit(r)
			c.endSession(r)
		},
	} {
		c := newMovingSite(t)
		change(c)
		if log := c.flattenAll(); !strings.Contains(log, "was not flattened") || !strings.Contains(log, want) {
			t.Errorf("got the log %q, want a failure with %q", log, want)
		}
		wantExists(t, false, c.node.Disks().CopyDir(g1, c.guest().Generation))
		wantExists(t, true, c.overlay)
	}
}

func (c movingSite) beside(name string) string { return filepath.Join(filepath.Dir(c.overlay), name) }

func (c movingSite) changeStoredHello(change func(*wire.Hello)) {
	hello := storage.Inspect(c.beside("")).Hello
	d, err := storage.Open(c.beside(""), storage.OpenOptions{Session: "b", Disks: hello.Disks})
	must(c.t, err)
	change(hello)
	must(c.t, errors.Join(d.WriteHello(*hello), d.Close()))
}

func TestOnlyAGuestThatRunsAloneElsewhereIsFlattened(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"a later generation": func(p *core.Protection) { p.Generation++ },
		"another phase":      func(p *core.Protection) { p.Phase = core.Lost },
		"it runs here":       func(p *core.Protection) { p.Primary = "h2" },
	} {
		c := newMovingSite(t)
		generation := c.guest().Generation
		c.edit(change)
		if _, err := c.FlattenReplica(t.Context(), "g1", generation, true, nil); !errors.Is(err, errNotSolo) {
			t.Errorf("%s: got %v, want %v", name, err, errNotSolo)
		}
	}
}

// laggingCluster returns an empty state for its first read.
type laggingCluster struct {
	node.Cluster
	wasRead *atomic.Bool
}

func (c laggingCluster) State() core.State {
	if !c.wasRead.Swap(true) {
		return core.State{}
	}
	return c.Cluster.State()
}

func TestFlatteningWaitsForTheStateOfItsRequest(t *testing.T) {
	c := newMovingSite(t)
	c.node.Cluster = laggingCluster{c.node.Cluster, new(atomic.Bool)}
	if log := c.flattenAll(); !strings.Contains(log, "flattened the replica") {
		t.Errorf("got the log %q, want a finished copy", log)
	}
}

func TestFlatteningEndsAnIncomingSeed(t *testing.T) {
	c := movingSite{ownSite: ownSite{site: emptySite(t, core.ModeRestart, t.TempDir())}}
	sender, _ := c.greetWithSeed()
	c.apply(core.Command{Kind: core.GoSolo})
	c.ask(true)
	if err := sender.Sums(t.Context(), sumOfOnes); err == nil {
		t.Error("the seed's connection is still open")
	}
}

func TestOnlyTheSeedOfAUsableReplicaIsPassedOver(t *testing.T) {
	for name, change := range map[string]func(seed, source *diskstore.Copy){
		"":                func(_, _ *diskstore.Copy) {},
		"a complete copy": func(seed, _ *diskstore.Copy) { seed.State = core.CopyUpToDate },
		"another commit":  func(seed, _ *diskstore.Copy) { seed.Info.Commit.Epoch++ },
		"a failed source": func(_, source *diskstore.Copy) { source.State = core.CopyFailed },
	} {
		var seed, source diskstore.Copy
		seed.State, source.State, source.Info.Bases = core.CopyInconsistent, core.CopyUpToDate, storage.Bases{{Target: "vda"}}
		source.Info.Hello, source.Info.Until = new(wire.Hello), time.Now()
		change(&seed, &source)
		if got := (&plan{copies: []diskstore.Copy{source}}).flattenedInVain(seed); got != (name == "") {
			t.Errorf("%q: got %t", name, got)
		}
	}
}

func TestRequestsFollowARunningFlattening(t *testing.T) {
	c := newMovingSite(t)
	if c.ask(false) != 0 || c.bases.opened.Load() != 0 {
		t.Fatal("a request without start has begun a copy")
	}
	release := c.flattenPart()
	if left := c.ask(true); left <= 32*unit || c.bases.opened.Load() != 1 || c.idle("g1") {
		t.Errorf("got %d bytes left after %d starts, want one running copy", left, c.bases.opened.Load())
	}
	release()
	check.Until(t, "the copy has ended", func() bool { return c.ask(false) == 0 })
}

func TestFlatteningEndsTheSlotsFormerSession(t *testing.T) {
	c := movingSite{ownSite: newOwnSite(t), bases: &countedBases{surveyErr: io.EOF}}
	r := c.afterTheMove()
	write(t, r)
	c.commit(r)
	enlist(r)
	c.apply(core.Command{Kind: core.GoSolo})
	c.OpenBase = c.bases.open
	log := c.loggedDuring(func() { c.slots["g1"].startFlattening(c.guest(), nil) })
	if n := c.openFiles(); n > 0 || !strings.Contains(log, "flattened the replica") {
		t.Errorf("got %d open files and the log %q, want none and a finished copy", n, log)
	}
}

func TestInterruptedFlatteningLeavesTheStaleReplica(t *testing.T) {
	for name, interrupt := range map[string]func(c movingSite, release func()){
		"the slot needs the disks": func(c movingSite, _ func()) {
			must(t, c.call(t.Context(), "g1", check.Patience, func(s *slot) error { s.endSeed(); return nil }))
		},
		"the generation has ended": func(c movingSite, release func()) {
			c.edit(func(p *core.Protection) { p.Generation++ })
			release()
		},
		"the base has changed": func(c movingSite, release func()) {
			must(t, os.Rename(c.template, c.template+".old"))
			release()
			c.work.Wait()
			must(t, os.Rename(c.template+".old", c.template))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMovingSite(t)
			interrupt(c, c.flattenPart())
			c.work.Wait()
			if stale, _, err := c.newestBootable(c.guest()); err != nil || stale.Info.Commit != staleCommit {
				t.Errorf("got %v at %v, want the bootable overlay", err, stale.Info.Commit)
			}
			c.retire()
			if r := c.openSession("c", vda(64, 1), staleCommit); r.disks.Since() != nil || len(r.disks.Bases()) > 0 {
				t.Errorf("got a %s resync over %v, want a comparison into a raw file", r.resync, r.disks.Bases())
			}
		})
	}
}

func TestFlattenedSeedIsPlacedLikeANewReplica(t *testing.T) {
	for want, pools := range map[string]map[string]string{"ssd": {"vda": "ssd"}, "": {"vda": ""}, "former": {"vdb": "ssd"}} {
		c := newMovingSite(t)
		c.changeStoredHello(func(h *wire.Hello) { h.Disks[0].Pool, h.Disks[0].Allocated = "former", 0 })
		var placed wire.Disk
		c.pools, c.Place = pools, func(_ context.Context, _ *node.Node, _ diskstore.Guest, disks []wire.Disk) storage.Pools {
			placed = disks[0]
			return nil
		}
		if c.flattenAll(); placed.Pool != want || placed.Allocated == 0 {
			t.Errorf("got %+v, want the pool %q and the size of the overlay", placed, want)
		}
	}
}

func TestReplicaIsNotFlattenedOntoItself(t *testing.T) {
	c := newMovingSite(t)
	c.edit(func(p *core.Protection) { p.Generation = storage.Inspect(c.beside("")).Hello.Generation })
	if log := c.flattenAll(); !strings.Contains(log, "not older than its seed") {
		t.Errorf("got the log %q, want a refusal", log)
	}
	wantExists(t, true, c.overlay)
}

func TestBootOfAStaleReplicaDeletesOnlyItsUnusedSeed(t *testing.T) {
	for _, user := range []string{"", "a guest", "an overlay", "unknown guests"} {
		t.Run("used by "+user, func(t *testing.T) {
			c := newMovingSite(t)
			c.flattenAll()
			own, other := c.node.Disks().CopyDir(g1, c.guest().Generation), c.node.Disks().CopyDir(g1, 99)
			d, err := storage.CreateDisksIn(other, "s", vda(64, 1), nil)
			must(t, err)
			d.KeepUnfinished()
			must(t, errors.Join(d.Reached(wire.Moment{Session: "s", Epoch: 1}), d.Close()))
			switch user {
			case "a guest":
				c.defineGuestOn(filepath.Join(own, "vda.raw"))
			case "unknown guests":
				c.node.Libvirt.Close()
			case "an overlay":
				f, err := os.Create(filepath.Join(own, "rescue.qcow2"))
				must(t, err)
				w, err := qcow2.NewWriter(f, 64*unit, "vda.raw")
				must(t, err)
				must(t, errors.Join(w.Close(), f.Close()))
			}

			p := c.guest()
			p.Spare = c.findStale(t.Context(), c.State(), p)
			p.Primary, p.Phase, p.Generation = "h2", core.Recovering, p.Generation+2
			log := c.loggedDuring(func() {
				r, err := c.loadCopy(p)
				must(t, err)
				defer r.disks.Close()
				c.work.Wait()
				wantExists(t, true, r.disks.Path(0))
			})
			wantExists(t, user != "", filepath.Join(own, "vda.raw"))
			wantExists(t, true, d.Path(0))
			if strings.Contains(log, "keeping a seed") != (user != "") || strings.Contains(log, "deleted a seed") != (user == "") {
				t.Errorf("got the log %q, want it to say whether the seed is kept", log)
			}
		})
	}
}

// Each pool is a directory of that name, except "missing", and "small" takes only an empty disk. The guest's disk is moved
// from one to another, and is then in a third if the move has failed.
func TestRawReplicaFollowsItsDisk(t *testing.T) {
	for _, m := range []struct {
		from, to, then, want string
		resync               protocol.Resync
	}{
		{"ssd", "hdd", "hdd", "hdd", protocol.ResyncBitmap},
		{"", "hdd", "hdd", "hdd", protocol.ResyncBitmap},
		{"ssd", "missing", "missing", "ssd", protocol.ResyncBitmap},
		{"ssd", "hdd", "ssd", "ssd", protocol.ResyncBitmap},
		{"", "hdd", "", "", protocol.ResyncBitmap},
		{"ssd", "", "", "ssd", protocol.ResyncBitmap},
		{"", "missing", "missing", "", protocol.ResyncBitmap},
		{"ssd", "small", "small", "ssd", protocol.ResyncBitmap},
		{"ssd", "ssd", "hdd", "hdd", protocol.ResyncChecksum},
	} {
		c, root := movingSite{ownSite: ownSite{site: emptySite(t, core.ModeRestart, t.TempDir())}}, t.TempDir()
		c.pools = map[string]string{"vda": m.to}
		c.Place = func(_ context.Context, _ *node.Node, _ diskstore.Guest, disks []wire.Disk) storage.Pools {
			if pool := disks[0].Pool; pool != "" && pool != "missing" && (pool != "small" || disks[0].Allocated == 0) {
				must(t, os.MkdirAll(filepath.Join(root, pool), 0o700))
				return storage.Pools{"vda": filepath.Join(root, pool, "g1"+storage.PoolSuffix)}
			}
			return nil
		}
		in := func(pool string) []wire.Disk {
			return []wire.Disk{{Target: "vda", Size: unit, Pool: pool}, {Target: "vdb", Size: unit}}
		}
		r := c.openSession("b", in(m.from))
		write(t, r)
		c.commit(r)
		c.flush(r)
		c.endSession(r)

		copied := strings.Contains(c.flattenAll(), "flattened the replica")
		if log := c.flattenAll(); strings.Contains(log, "flattened the replica") {
			t.Errorf("%+v: a second move has copied the replica again", m)
		}
		grown := in(m.then)
		grown[0].Allocated = unit
		r = c.openSession("c", grown, staleCommit)
		got, _, _ := strings.Cut(strings.TrimPrefix(r.disks.Pools()["vda"], root+"/"), "/")
		if got != m.want || r.resync != m.resync || copied != (m.to == "hdd") {
			t.Errorf("%+v: got the pool %q and a %s resync; flattened: %v", m, got, r.resync, copied)
		}
	}
}

func TestUnreadablePoolLabelIsNoChange(t *testing.T) {
	p := plan{hello: wire.Hello{Disks: []wire.Disk{{Target: "vda", Pool: "ssd"}}}}
	var c diskstore.Copy
	if c.Dir = os.DevNull; p.poolChanged(c) {
		t.Error("got a changed pool, want the copy to stay")
	}
}
