package replica

import (
	"bytes"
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

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// site is the backup host h2 of guest g1, with disk_dir on a volume that can fail, and managers that run core.Apply.
type site struct {
	*Host
	t      *testing.T
	volume *volume.Volume

	lock  sync.Mutex
	state core.State
	told  []core.Command // all proposals, including those that were refused
}

func (c *site) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func (c *site) State() core.State {
	c.lock.Lock()
	defer c.lock.Unlock()
	return c.state.Clone()
}

func (c *site) Propose(_ context.Context, command core.Command) error {
	c.lock.Lock()
	defer c.lock.Unlock()
	command.Time = time.Now()
	c.told = append(c.told, command)
	return core.Apply(&c.state, c.state.Index+1, command)
}

func (c *site) guest() core.Protection { return c.State().Protections["g1"] }

// edit changes the cluster's record of g1 without a command, and returns the result.
func (c *site) edit(change func(*core.Protection)) core.Protection {
	c.lock.Lock()
	defer c.lock.Unlock()
	p := c.state.Protections["g1"]
	change(&p)
	c.state.Protections["g1"] = p
	return p
}

// runRelease makes h3 run a release with the given state level.
func (c *site) runRelease(level int) {
	c.state.Nodes["h3"] = core.Node{Name: "h3", RunID: fmt.Sprint("h3/", level)}
}

// toldDuring returns what the host proposes because of do.
func (c *site) toldDuring(do func()) []core.Command {
	c.told = nil
	do()
	c.work.Wait()
	return c.told
}

// wantTold checks the kinds of the commands that the host proposes because of do.
func (c *site) wantTold(do func(), want ...core.Kind) {
	c.t.Helper()
	told := c.toldDuring(do)
	if !slices.EqualFunc(told, want, func(command core.Command, kind core.Kind) bool { return command.Kind == kind }) {
		c.t.Errorf("got the commands %+v, want %v", told, want)
	}
}

func (c *site) apply(commands ...core.Command) {
	c.t.Helper()
	for _, command := range commands {
		command.Domain, command.Generation = "g1", c.guest().Generation
		must(c.t, c.Propose(c.t.Context(), command))
	}
}

// emptySite returns a site whose guest runs alone on h1.
func emptySite(t *testing.T, mode core.Mode, diskDir string) *site {
	c := &site{t: t}
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Mode: mode, Disks: true}}
	p.Owner = core.Owner{Primary: "h1", Phase: core.Solo, Generation: 1, DisksSince: 1}
	c.state = core.State{Nodes: map[string]core.Node{}, Protections: map[string]core.Protection{"g1": p}}
	for _, name := range []string{"h1", "h2", "h3"} {
		c.state.Nodes[name] = core.Node{Name: name, ID: name, Addr: name, RunID: core.NewRunID(name)}
	}
	config := node.Config{
		Name: "h2", RunDir: t.TempDir(), DataDir: t.TempDir(), MemoryDir: t.TempDir(), DiskDir: diskDir,
		Log: slog.New(slog.DiscardHandler),
	}
	n := node.New(config, c)
	var err error
	n.Libvirt, err = virt.Open(t.Context(), "test:///default")
	must(t, err)
	c.Host = New(n, nil)
	t.Cleanup(func() {
		c.work.Wait()
		n.Libvirt.Close()
	})
	return c
}

// newSite returns a site whose replica has had its first commit and flush, and is protecting the guest.
func newSite(t *testing.T) (*site, *replica) {
	v := volume.ForTest(t, 64<<20)
	c := emptySite(t, core.ModeRestart, v.Dir())
	c.volume = v
	s := c.connect("a", 1<<20)
	c.commit(s)
	c.flush(s)
	return c, s
}

// connect starts a session in a new generation. Its writes consist of the session's name.
func (c *site) connect(session string, size uint64, known ...wire.Moment) *replica {
	c.t.Helper()
	c.apply(core.Command{Kind: core.Assign, Backup: "h2"})
	s := newReplica(c.Host, wire.Hello{
		Domain: "g1", UUID: "u", Generation: c.guest().Generation, Session: session, Known: known, Boot: true,
		Disks: []wire.Disk{{Target: "vda", Size: size}},
	})
	must(c.t, s.openDisks())
	c.t.Cleanup(func() { s.disks.Close() })
	must(c.t, s.prepareDisks())
	write(c.t, s)
	return s
}

// round runs each janitor once.
func (c *site) round() {
	c.startRounds(c.State())
	c.work.Wait()
}

// enlist puts a replica into a slot that has no goroutine, so that the test can take its steps.
func enlist(r *replica) *slot {
	s := &slot{host: r.host, name: r.hello.Domain, state: receiving, replica: r}
	r.host.slots[s.name] = s
	return s
}

func (c *site) commit(s *replica) {
	c.t.Helper()
	s.disks.Expect(1, 1)
	must(c.t, s.disks.Commit(1))
	c.apply(core.Command{Kind: core.Synced})
}

func (c *site) flush(s *replica) {
	c.t.Helper()
	check.Until(c.t, "the replica is flushed", s.flushOnce)
	c.work.Wait()
}

func (c *site) wantStates(want ...core.CopyState) {
	c.t.Helper()
	copies, err := c.copiesOf(diskstore.Guest{Name: "g1", UUID: "u"})
	must(c.t, err)
	var got []core.CopyState
	for _, found := range copies {
		got = append(got, found.State)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("got copies %v, want %v", got, want)
	}
}

func (c *site) wantEvent(kind core.Kind, text string) {
	c.t.Helper()
	events := c.State().Events
	if !slices.ContainsFunc(events, func(e core.Event) bool { return e.Kind == kind && strings.Contains(e.Cause, text) }) {
		c.t.Errorf("got events %+v, want %s with %q", events, kind, text)
	}
}

// loseWrite makes the device lose a write to the replica's image.
func (c *site) loseWrite(s *replica) {
	c.t.Helper()
	f, err := os.OpenFile(s.disks.Path(0), os.O_WRONLY, 0)
	must(c.t, err)
	defer f.Close()
	must(c.t, c.volume.FillPool())
	_, err = f.WriteAt(bytes.Repeat([]byte("x"), 4096), 1<<19)
	must(c.t, err)
	if f.Sync() == nil {
		c.t.Fatal("got no error from the full device, want one")
	}
	must(c.t, c.volume.Heal())
}

func (c *site) reboot(s *replica) {
	c.t.Helper()
	must(c.t, c.volume.CutPower())
	s.disks.Close()
	must(c.t, c.volume.PowerOn())
	before := storage.BootID
	storage.BootID = func() string { return before() + "+" }
	c.t.Cleanup(func() { storage.BootID = before })
	must(c.t, c.Propose(c.t.Context(), core.Command{Kind: core.RegisterNode, Node: &core.Node{
		Name: "h2", ID: "h2", Addr: "h2", RunID: core.NewRunID("again"), Boot: storage.BootID(),
	}}))
}

func TestFailedReplicaIsGivenUpAndReplaced(t *testing.T) {
	c, s := newSite(t)
	c.wantStates(core.CopyUpToDate)
	c.loseWrite(s)
	s.flushDisks() // returns when the replica has failed
	c.work.Wait()
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "" {
		t.Fatalf("got phase %s and stale replica %+v, want solo and none", p.Phase, p.Spare)
	}
	c.wantEvent(core.GoSolo, "no space left on device")
	must(t, s.release(nil))
	c.wantStates(core.CopyFailed)

	s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1})
	if s.resync != protocol.ResyncChecksum {
		t.Errorf("got a %s resync, want checksums", s.resync)
	}
	c.commit(s)
	c.work.Wait()
	c.wantStates(core.CopyFailed, core.CopyUpToDate) // the old copy stays until the new one is flushed
	c.flush(s)
	c.wantStates(core.CopyUpToDate)
}

// TestFailureSurvivesARemount has a file system that stops and is mounted again, without a reboot of the host.
func TestFailureSurvivesARemount(t *testing.T) {
	c, s := newSite(t)
	c.node.Storage = nil // No worker runs here that would see the disk recover.
	must(t, c.volume.CutPower())
	s.flushDisks()
	must(t, s.release(nil))
	c.work.Wait()
	must(t, c.volume.PowerOn())
	c.wantStates(core.CopyFailed)
	if s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1}); s.resync != protocol.ResyncChecksum {
		t.Errorf("got a %s resync, want checksums", s.resync)
	}
}

func TestFailureAfterTheStreamIsReported(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	c.loseWrite(s)
	must(t, s.release(nil))
	c.work.Wait()
	c.wantEvent(core.Trouble, "no space left on device")
	c.wantEvent(core.SpareGone, "no space left on device")
}

func TestUnreportedFailureIsFoundLater(t *testing.T) {
	c, s := newSite(t)
	c.loseWrite(s)
	must(t, s.disks.Close()) // the process ends
	c.apply(core.Command{Kind: core.GoSolo}, core.Command{Kind: core.MarkLost})
	c.round()
	c.round()
	if spare := c.guest().Spare; spare.Node != "" {
		t.Errorf("got stale replica %+v, want none", spare)
	}
}

func TestFailedReplicaIsNotBooted(t *testing.T) {
	c, s := newSite(t)
	c.loseWrite(s)
	c.apply(core.Command{Kind: core.FailOver})
	enlist(s).restore(c.guest())
	c.work.Wait()
	if p := c.guest(); p.Primary != "h1" || p.Spare.Node != "" {
		t.Errorf("got primary %s and stale replica %+v, want h1 and none", p.Primary, p.Spare)
	}
	c.wantStates(core.CopyFailed)
}

// TestDamagedPrimaryKeepsOlderCopies loses a write after a guest was restored with its memory.
func TestDamagedPrimaryKeepsOlderCopies(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.FailOver}, core.Command{Kind: core.Restored})
	must(t, errors.Join(s.disks.Freeze(0), s.disks.Keep()))
	c.loseWrite(s)
	(&restore{replica: s}).completePromotion()
	c.work.Wait()
	c.wantEvent(core.Trouble, "may have lost acknowledged writes")
	if !c.State().CopyDiverged("g1", "u", "h1", 1) {
		t.Error("got the previous primary's copy on the current timeline, want it diverged and kept")
	}
}

func TestUnreadableCopyIsKept(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced})
	must(t, errors.Join(volume.Evict(filepath.Join(s.diskDir(), "replica")), c.volume.FailIO()))
	c.round()
	c.wantStates(core.CopyUnknown)
	if kept := c.Kept(); len(kept) != 1 {
		t.Errorf("got kept copies %+v, want one", kept)
	}
	must(t, c.volume.Heal())
	c.wantStates(core.CopyOutdated)
	c.round()
	c.wantStates()
}

// TestCopyOfAFailedBootSurvivesUnprotect has the only copy with all writes on a host that could not boot the guest.
func TestCopyOfAFailedBootSurvivesUnprotect(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.FailOver})
	must(t, errors.Join(s.disks.Freeze(0), s.disks.Sync(), c.volume.FillPool()))
	must(t, s.release(nil))
	must(t, c.volume.Heal())
	c.apply(core.Command{Kind: core.MarkLost})
	if _, _, err := c.newestBootable(c.guest()); err != nil {
		t.Errorf("got %v, want a bootable copy", err)
	}
	c.apply(core.Command{Kind: core.Unprotect})
	c.round()
	c.wantStates(core.CopyOutdated)
}

func TestReplicaOfAnUnknownGuestIsKept(t *testing.T) {
	c, s := newSite(t)
	c.state = core.State{}
	must(t, s.release(nil))
	c.wantStates(core.CopyOutdated)
}

func TestResizeKeepsTheStaleReplica(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	c.connect("b", 2<<20, wire.Moment{Session: "a", Epoch: 1})
	c.wantStates(core.CopyOutdated, core.CopyInconsistent)
	if old, _, err := c.newestBootable(c.guest()); err != nil || old.Dir != s.diskDir() {
		t.Errorf("got %q and %v, want the copy in %s", old.Dir, err, s.diskDir())
	}
}

func TestOnlyACopyWithoutFinalFlushIsUnclean(t *testing.T) {
	for _, want := range []core.CopyState{core.CopyOutdated, core.CopyUnclean} {
		t.Run(string(want), func(t *testing.T) {
			c, s := newSite(t)
			c.apply(core.Command{Kind: core.GoSolo})
			if want == core.CopyOutdated {
				must(t, s.release(nil))
			}
			c.reboot(s)
			c.wantStates(want)
			c.apply(core.Command{Kind: core.MarkLost})
			c.round()
			const warning = "not crash-consistent"
			for _, text := range []string{c.guest().SpareAdvice(), c.guest().BootedSpare()} {
				if text == "" || strings.Contains(text, warning) != (want == core.CopyUnclean) {
					t.Errorf("got %q, want an offer of a copy that is %s", text, want)
				}
			}
			if want == core.CopyUnclean {
				c.wantEvent(core.SpareFound, warning)
			}
		})
	}
}

// The guest is idle, so no commit notices that the file has gone.
func TestReplicaWithADeletedImageIsReplaced(t *testing.T) {
	c, s := newSite(t)
	must(t, os.Remove(s.disks.Path(0)))
	c.wantStates(core.CopyFailed)
	s.flushDisks() // returns when the replica has failed
	c.work.Wait()
	c.wantEvent(core.GoSolo, "vda.raw was deleted")
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "" {
		t.Fatalf("got phase %s and stale replica %+v, want solo and none", p.Phase, p.Spare)
	}
	must(t, s.release(nil))
	s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1})
	c.commit(s)
	c.flush(s)
	c.wantStates(core.CopyUpToDate)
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

func TestFailedNewCopyKeepsTheStaleReplica(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	s = c.connect("b", 1<<20)
	must(t, errors.Join(os.Remove(s.disks.Path(0)), s.release(nil)))
	c.work.Wait()
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "h2" {
		t.Errorf("got phase %s and stale replica %+v, want solo and the one on h2", p.Phase, p.Spare)
	}
}

// The daemon has restarted, and cannot read the copy at first.
func TestFailoverRetriesAnUnreadableCopy(t *testing.T) {
	for name, heals := range map[string]bool{"the disk recovers": true, "it does not": false} {
		t.Run(name, func(t *testing.T) {
			c, r := newSite(t)
			must(t, r.release(nil))
			c.apply(core.Command{Kind: core.FailOver})
			c.stop() // The retries then need not wait.
			order, s := c.guest(), &slot{host: c.Host, name: "g1", cancelTrial: func() {}}
			c.slots[s.name] = s
			must(t, errors.Join(volume.Evict(filepath.Join(r.diskDir(), "replica")), c.volume.FailIO()))
			for range maxRereads {
				s.load(order)
			}
			if !c.TakeOver(order) {
				t.Fatal("the failover has ended as if there were no replica")
			}
			if heals {
				must(t, c.volume.Heal())
			}
			if s.load(order); (s.replica != nil) != heals || c.TakeOver(order) != heals {
				t.Errorf("got the replica %v, and a failover that continues: %v", s.replica, c.TakeOver(order))
			}
			s.discard()
		})
	}
}
