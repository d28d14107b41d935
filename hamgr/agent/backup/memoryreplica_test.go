package backup

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

const guestMemory = 128 << 20

// memorySession is a session whose standby has no QEMU.
type memorySession struct {
	*standby
	t       *testing.T
	primary *wire.Sender
	ram     *os.File // stands for QEMU's memory file
	epoch   uint64
}

func newMemorySession(ctx context.Context, t *testing.T) *memorySession {
	fd, err := unix.MemfdCreate(t.Name(), unix.MFD_CLOEXEC)
	must(t, err)
	n := node.New(node.Config{
		Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), MemoryDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
	}, &managers{})
	n.Libvirt, err = virt.Open(t.Context(), "test:///default")
	must(t, err)
	qemu := &domainstandby.Standby{Name: "g1", RAMFiles: map[string]string{"pc.ram": fmt.Sprint("/proc/self/fd/", fd)}}
	for field, value := range map[string]any{"host": n.Libvirt, "active": true} { // With active, Discard does nothing.
		f := reflect.ValueOf(qemu).Elem().FieldByName(field)
		reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(value))
	}
	ours, theirs := check.Pipe()
	hello := wire.Hello{
		Domain: "g1", UUID: "u", Generation: 1, AwaitsTrial: true, Disks: []wire.Disk{{Target: "vda", Size: 1 << 20}},
	}
	s := &memorySession{t: t, primary: wire.NewSender(ours), ram: os.NewFile(uintptr(fd), "ram")}
	s.standby = newStandby(ctx, New(n, nil), theirs, wire.NewReceiver(theirs), hello)
	s.disks, err = storage.CreateDisks(s.diskDir(), "a", hello.Disks)
	must(t, err)
	s.guest.(*memoryReplica).domain, s.prepared = qemu, true
	go func() {
		defer close(s.over)
		for {
			epoch, err := s.Receive()
			if err != nil || s.Commit(epoch) != nil || s.Acknowledge(epoch) != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		s.discard()
		s.set.work.Wait()
		s.ram.Close()
		n.Libvirt.Close()
	})
	return s
}

var guestLayout = wire.Layout{Blocks: []wire.Block{{Name: "pc.ram", Size: guestMemory}}}

// commit sends an epoch with one disk write, and returns the answer.
func (s *memorySession) commit() wire.Committed {
	s.epoch++
	ctx, c := s.t.Context(), wire.NewCheckpoint()
	c.Reset(s.epoch)
	c.SetDeviceState([]byte("devices"))
	c.DiskWrites = 1
	must(s.t, s.primary.Disk(ctx, s.epoch, []wire.DiskWrite{{Length: 4096, Data: make([]byte, 4096)}}))
	must(s.t, s.primary.Ship(ctx, c))
	answer, err := s.primary.WaitCommit(ctx)
	must(s.t, err)
	return answer
}

func (s *memorySession) allocated() int64 {
	var st unix.Stat_t
	must(s.t, unix.Fstat(int(s.ram.Fd()), &st))
	return st.Blocks * 512
}

// The guest's disk writes share the connection with its memory, and the primary gives up when they have waited for 4 s.
// The cancelled context stands for a reservation that takes minutes.
func TestReservingMemoryDoesNotBlockDiskWrites(t *testing.T) {
	stalled, cancel := context.WithCancel(t.Context())
	cancel()
	s := newMemorySession(stalled, t)
	must(t, s.primary.Layout(guestLayout))
	if answer := s.commit(); !answer.Unproven || s.allocated() > 0 {
		t.Errorf("got %+v with %d bytes allocated, want an unproven commit that has not waited for any", answer, s.allocated())
	}
}

func TestGuestIsProtectedOnceItsMemoryIsReserved(t *testing.T) {
	s := newMemorySession(t.Context(), t)
	must(t, s.primary.Layout(guestLayout))
	check.Until(t, "a proven commit", func() bool { return !s.commit().Unproven })
	if got := s.allocated(); got < guestMemory {
		t.Errorf("got %d bytes allocated, want %d", got, guestMemory)
	}
}

func TestDiscardDuringReservationFreesTheMemory(t *testing.T) {
	for name, run := range map[string]func(*memorySession){
		"as the layout arrives": func(s *memorySession) {
			s.discard()
			if err := s.guest.take(wire.Frame{Type: wire.TypeLayout, Layout: guestLayout}); err == nil {
				s.t.Error("got a replica for a session that has ended, want an error")
			}
		},
		"during the reservation": func(s *memorySession) {
			must(s.t, s.primary.Layout(guestLayout))
			check.Until(s.t, "the reservation starts", func() bool { return s.allocated() > 0 })
			s.discard()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMemorySession(t.Context(), t)
			run(s)
			check.Receive(t, s.over, "the session ends")
			s.set.work.Wait()
			s.ram.Close() // QEMU has exited.
			maps, err := os.ReadFile("/proc/self/maps")
			must(t, err)
			if bytes.Contains(maps, []byte(t.Name())) {
				t.Error("got the guest's memory still mapped, want it freed")
			}
			files, _ := filepath.Glob("/proc/self/fd/*")
			for _, fd := range files {
				if target, _ := os.Readlink(fd); strings.HasPrefix(target, "/memfd:"+t.Name()) {
					t.Errorf("got the guest's memory still open as %s, want it freed", fd)
				}
			}
		})
	}
}

// If the disks still counted as a replica while the guest writes to them, hamgr could delete them.
func TestDisksArePromotedBeforeTheGuestResumes(t *testing.T) {
	s := newMemorySession(t.Context(), t)
	must(t, s.primary.Layout(guestLayout))
	s.commit()
	s.guest.(*memoryReplica).domain.NICs = []virt.NIC{{Tap: "no-such-tap"}} // This fails the first step of the resumption.
	var o core.Protection
	o.Domain, o.Generation, o.Mode = "g1", 2, core.Buffer
	if _, err := s.Restore(o); err == nil || !strings.Contains(err.Error(), "no-such-tap") {
		t.Fatalf("got %v, want the error about the tap", err)
	}
	must(t, s.disks.Sync())
	if _, flushing := s.set.node.Flushing.Load("g1"); !flushing {
		t.Error("got disks that were not handed to the guest")
	}
}
