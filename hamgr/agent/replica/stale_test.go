package replica

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// session is the backup host's side of a session of g1. Its writes are filled with the session's letter.
func session(t *testing.T, b *Host, generation uint64, letter string, known ...wire.Moment) *replica {
	t.Helper()
	if b.node.Libvirt == nil { // The record of the guest's own images needs no connection.
		b.node.Libvirt = &virt.Host{Images: virt.Images{Own: b.node.DiskDir}}
	}
	s := newReplica(b, wire.Hello{Domain: "g1", UUID: "u", Generation: generation, Session: letter, Known: known, Boot: true, Disks: []wire.Disk{{Target: "vda", Size: 1 << 20}}})
	var err error
	s.disks, _, err = b.openCopy(s.hello)
	must(t, errors.Join(err, s.prepareDisks()))
	write(t, s)
	return s
}

func write(t *testing.T, s *replica) {
	t.Helper()
	must(t, s.disks.Add(1, diskPayload(t, bytes.Repeat([]byte(s.hello.Session), 4096))))
}

// diskPayload returns a frame's payload that writes data to the start of the first disk.
func diskPayload(t *testing.T, data []byte) []byte {
	t.Helper()
	ours, theirs := check.Pipe()
	defer theirs.Close()
	sender, sent := wire.NewSender(ours), make(chan error, 1)
	defer sender.Close()
	go func() {
		sent <- sender.Disk(t.Context(), 1, []wire.DiskWrite{{Length: uint64(len(data)), Data: data}})
	}()
	f, err := wire.NewReceiver(theirs).Next()
	must(t, errors.Join(err, check.Receive(t, sent, "the disk's write is sent")))
	return f.Payload
}

// TestOlderCopyIsBooted checks that a stale replica can still be booted after an unfinished resync, unless that resync
// has overwritten it.
func TestOlderCopyIsBooted(t *testing.T) {
	for _, room := range []bool{true, false} {
		n := node.New(node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, &clustertest.Stub{})
		b := New(n, nil)
		s := session(t, b, 1, "a")
		s.disks.Expect(1, 1)
		must(t, s.disks.Commit(1))
		s.disks.Close()
		s = session(t, b, 3, "b", wire.Moment{Session: "a", Epoch: 1})
		if s.disks.Since() == nil {
			t.Fatal("got no resumable copy of the first session, want one")
		}
		s.disks.Close()
		if !room { // the next session resyncs in place
			s = newReplica(b, s.hello)
			must(t, s.openDisks())
			write(t, s)
			s.disks.Close()
		}

		o := core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Mode: core.ModeRestart}, Owner: core.Owner{Primary: "h2", Phase: core.Recovering, Generation: 5}, Remarks: core.Remarks{Spare: core.Spare{Node: "h2"}, Former: "h1"}}
		s, _ = b.loadCopy(o)
		if (s != nil) != room {
			t.Fatalf("got the bootable copy %v, want one = %t", s, room)
		}
		if s == nil {
			continue
		}
		must(t, s.disks.Freeze(o.Generation))
		if text, err := os.ReadFile(s.disks.Path(0)); err != nil || text[0] != 'a' {
			t.Errorf("got %q on the disk (%v), want the data of session a", text[:1], err)
		}
		s.disks.Close()
	}
}

// TestDisksAfterAPowerCut checks that a host offers its flushed copies after a reboot, and boots a guest from them only
// on request.
func TestDisksAfterAPowerCut(t *testing.T) {
	n := node.New(node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, &clustertest.Stub{})
	b := New(n, nil)
	s := session(t, b, 1, "a")
	s.disks.Expect(1, 1)
	must(t, s.disks.Commit(1))
	if done, err := s.disks.Flush(); !done || err != nil {
		t.Fatal(done, err)
	}

	s.disks.Close()
	mark := filepath.Join(s.diskDir(), "replica")
	text, err := os.ReadFile(mark)
	if err == nil {
		err = os.WriteFile(mark, bytes.ReplaceAll(text, []byte(storage.BootID()), []byte("another")), 0o600)
	}

	must(t, err)
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Phase: core.Lost, Generation: 2}}
	found := b.findStale(t.Context(), core.State{}, p)
	if found.Node != "h2" || found.Of.IsZero() || !p.LacksSpare(found) {
		t.Fatalf("got %+v, want a dated copy on h2 that the cluster lacks", found)
	}

	p.Primary, p.Phase, p.Generation, p.Mode = "h2", core.Recovering, 2, core.ModeRestart
	if s, _ := b.loadCopy(p); s != nil {
		t.Error("got a boot from a stale replica without a request, want none")
	}

	p.Spare, p.Generation, p.Mode = found, 5, core.Buffer
	if s, _ = b.loadCopy(p); s == nil {
		t.Fatal("got no boot after the request, want one")
	}
	s.disks.Close()
}

// TestHasOverlay uses a guest whose name looks like a glob pattern, because the directory is named after it.
func TestHasOverlay(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "web[1]*.uuid", "7")
	must(t, os.MkdirAll(dir, 0o700))
	for _, c := range []struct {
		file string
		want bool
	}{{"vda.raw", false}, {"copy.qcow2", false}, {"vdb.qcow2", true}} {
		must(t, os.WriteFile(filepath.Join(dir, c.file), nil, 0o600))
		if storage.Inspect(dir).HasOverlay() != c.want {
			t.Errorf("with %s: %v", c.file, !c.want)
		}
	}
}

// TestPrimaryIsToldOfAFullDisk checks that the refusal arrives although the primary keeps sending. The managers are not
// told, because the replica is valid until the primary gives it up.
func TestPrimaryIsToldOfAFullDisk(t *testing.T) {
	m := &clustertest.Stub{}
	s := session(t, New(node.New(node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, m), nil), 1, "a")
	defer s.disks.Close()
	s.disks.Expect(1, 1)
	must(t, s.disks.Commit(1))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()

	primary, err := net.Dial("tcp", ln.Addr().String())
	must(t, err)
	backup, err := ln.Accept()
	must(t, err)
	go func() {
		defer backup.Close()
		(&receiver{replica: s, wire: wire.NewReceiver(backup)}).reportFullDisk()
	}()

	sender := wire.NewSender(primary)
	defer sender.Close()

	for range 32 {
		must(t, sender.Disk(t.Context(), 2, []wire.DiskWrite{{Length: 1 << 20, Data: make([]byte, 1<<20)}}))
	}
	var refused *wire.RefusedError
	if _, err := sender.WaitCommit(t.Context()); !errors.As(err, &refused) || !strings.Contains(refused.Text, "h2 has no space left") || len(m.ProposedKinds()) > 0 {
		t.Errorf("got the refusal %v and the commands %v, want a refusal for lack of space and no commands", err, m.ProposedKinds())
	}
}

// TestFirmwareIsNotAttachedAsADisk checks that the UEFI variables and the TPM state do not become disks of the guest,
// and that an older copy without them can still be used.
func TestFirmwareIsNotAttachedAsADisk(t *testing.T) {
	s := &replica{hello: wire.Hello{Disks: []wire.Disk{{Target: "vda", Size: 4096}, {Target: image.NVRAMTarget, Size: 4096}, {Target: image.TPMTarget, Size: wire.FileDisk}}}}
	dir := filepath.Join(t.TempDir(), "7")
	disks, err := storage.CreateDisksIn(dir, "", s.hello.Disks, nil)
	must(t, err)
	defer disks.Close()

	spec := specOf(s.hello, disks)
	if len(spec.Disks) != 1 || spec.Disks["vda"].Path == "" || spec.Beside[image.NVRAMTarget] != disks.Path(1) || spec.Beside[image.TPMTarget] != disks.Path(2) {
		t.Errorf("got the disks %+v and the firmware %v, want vda, and the NVRAM and the TPM as firmware",
			spec.Disks, spec.Beside)
	}

	for _, name := range []string{image.NVRAMTarget, image.TPMTarget} {
		must(t, os.Remove(filepath.Join(dir, name+".raw")))
	}
	older, err := s.openImages(spec.Disks)
	if err != nil || len(older) != len(s.hello.Disks) {
		t.Fatalf("got %d older disks (%v), want %d", len(older), err, len(s.hello.Disks))
	}

	for i, want := range []int{4096, 0, 0} {
		if n, err := older[i].ReadAt(make([]byte, 4096), 0); n != want || err != nil && !errors.Is(err, io.EOF) {
			t.Errorf("disk %s: got %d bytes (%v), want %d", s.hello.Disks[i].Target, n, err, want)
		}
		older[i].Close()
	}
}

func TestStaleReplicaHasTheLatestFirmwareState(t *testing.T) {
	c, s := newSite(t)
	packed, err := (&wire.Firmware{Variables: []byte("boot order"), TPM: []byte("keys")}).Pack()
	must(t, err)
	s.change.Store(&apiv1.GuestChange{Firmware: string(packed)})
	must(t, s.disks.WriteHello(s.current()))
	got := specOf(*c.node.Disks().Inspect(s.diskDir()).Hello, s.disks).Firmware
	if got == nil || string(got.Variables) != "boot order" || string(got.TPM) != "keys" {
		t.Errorf("got %q, want the state that the primary has sent", got)
	}
}

func TestOlderCopyIsBootedOnlyIfItWasOffered(t *testing.T) {
	h := New(node.New(node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, &clustertest.Stub{}), nil)
	var newest *replica
	for i, letter := range []string{"a", "b"} {
		newest = session(t, h, uint64(1+2*i), letter)
		newest.disks.Expect(1, 1)
		must(t, errors.Join(newest.disks.Commit(1), newest.disks.Close()))
	}
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h2", Phase: core.Recovering, Generation: 6}}
	p.Spare = h.findStale(t.Context(), core.State{}, p)
	must(t, os.Remove(newest.disks.Path(0)))
	if _, err := h.loadCopy(p); !errors.Is(err, errWorseCopy) {
		t.Fatalf("got %v after the offered copy was damaged, want %v", err, errWorseCopy)
	}

	p.Spare = h.findStale(t.Context(), core.State{}, p)
	r, err := h.loadCopy(p)
	must(t, err)
	defer r.disks.Close()
	if r.hello.Session != "a" {
		t.Errorf("got the copy of session %q after a new offer, want that of a", r.hello.Session)
	}
}

// restoredReplica returns a site whose guest is off, and whose complete replica was then restored in its pool.
func restoredReplica(t *testing.T) (*site, *janitor) {
	c, _ := pooledSite(t)
	r := c.protectWith(1)
	c.apply(core.Command{Kind: core.ShutDown}, core.Command{Kind: core.SpareFound, Spare: &core.Spare{Node: "h2", Complete: true}})
	must(t, r.release(nil))

	j := &janitor{Host: c.Host}
	j.offerStale(t.Context(), c.State(), c.guest())
	if got := c.guest().Spare; !got.Complete {
		t.Fatalf("got %+v for an intact replica, want it to stay complete", got)
	}
	restoreOldDisk(t, r.disks.Path(0))
	return c, j
}

// restoreOldDisk replaces an image in a pool by an empty one from an hour ago.
func restoreOldDisk(t *testing.T, path string) {
	data := storage.DataOf(path)
	stat, err := os.Stat(data)
	must(t, err)
	must(t, os.WriteFile(data+".new", nil, 0o600))
	must(t, os.Truncate(data+".new", stat.Size()))
	must(t, os.Chtimes(data+".new", time.Time{}, time.Now().Add(-time.Hour)))
	must(t, os.Rename(data+".new", data))
}

func TestRestoredReplicaIsNoLongerComplete(t *testing.T) {
	c, j := restoredReplica(t)
	j.offerStale(t.Context(), c.State(), c.guest())
	if got := c.guest().Spare; got.Node != "h2" || got.Complete {
		t.Errorf("got %+v, want a stale replica on h2", got)
	}
	c.wantStates(core.CopyUnclean)
}

func TestRestoredReplicaBootsOnlyOnRequest(t *testing.T) {
	c, _ := restoredReplica(t)
	failover := c.guest()
	failover.Primary, failover.Phase, failover.Spare = "h2", core.Recovering, core.Spare{}
	start := failover
	start.Spare = core.Spare{Node: "h2", Complete: true}
	for name, order := range map[string]core.Protection{"failover": failover, "start": start} {
		if r, err := c.loadCopy(order); r != nil || err == nil || !strings.Contains(err.Error(), "restored") {
			t.Errorf("got the replica %v and %v for a %s, want the change to be named", r, err, name)
		}
	}

	start.Spare = c.findStale(t.Context(), c.State(), c.guest())
	r, err := c.loadCopy(start)
	if r == nil || !start.Spare.Unclean {
		t.Fatalf("got %v for the offer %+v, want an unclean copy that boots", err, start.Spare)
	}
	must(t, r.disks.Close())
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
				t.Errorf("got the replica %v, and a failover that continues: %v, want both = %t",
					s.replica, c.TakeOver(order), heals)
			}
			s.discard()
		})
	}
}
