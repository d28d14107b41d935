package seed

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// jobOverBase returns the seed of a raw disk and of an overlay, whose base this host has no record of. libvirt is not
// running.
func jobOverBase(t *testing.T) *job {
	n := node.New(node.Config{RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, clustertest.New(t, "h1"))
	var err error
	n.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	n.Libvirt.Close()
	n.Libvirt.Images.Own = t.TempDir()

	hello := wire.Hello{UUID: "u", Disks: []wire.Disk{{Target: "vda", Size: mib, Allocated: mib}, {Target: "vdb", Size: mib, Allocated: mib}}}
	base := storage.Base{Target: "vdb", Image: wire.Image{File: "/base", Format: "raw"}, Version: wire.BaseVersion{Size: 1}}
	disks, err := storage.CreateDisksIn(t.TempDir(), "a", hello.Disks, nil, base)
	check.Must(t, err)
	t.Cleanup(func() { disks.Close() })
	disks.Expect(1, 0)
	check.Must(t, disks.Commit(1))
	return &job{Sender: NewSender(n, hello, disks, n.Log), finish: make(chan struct{})}
}

func TestOverlayIsNotSeededWithoutItsBase(t *testing.T) {
	if err := jobOverBase(t).send(t.Context()); err == nil || !strings.Contains(err.Error(), "below the replica of disk vdb") {
		t.Errorf("got %v, want the failure of the base", err)
	}
}

func TestPassOverALostBaseIsNotConfirmed(t *testing.T) {
	s, frames := recordedStream(t)
	defer frames()
	j := jobOverBase(t)
	s.Sender = j.Sender
	follower, err := j.disks.Follow(nil, strings.NewReader(""))
	check.Must(t, err)
	defer follower.Close()
	if err := s.sendPasses(follower, nil); !errors.Is(err, node.ErrBaseLost) {
		t.Errorf("got %v, want %v", err, node.ErrBaseLost)
	}
}

func TestSeedAsksForTheSpaceOfABaseToo(t *testing.T) {
	near, far := check.Pipe()
	defer near.Close()
	s := &stream{job: jobOverBase(t), ctx: t.Context(), wire: wire.NewSender(near), stall: time.NewTimer(time.Hour)}
	greeted := make(chan error, 1)
	go func() { greeted <- s.greet() }()
	hello, err := wire.NewReceiver(far).Hello()
	check.Must(t, errors.Join(err, far.Close()))
	if got := hello.Disks; got[0].Allocated >= mib || got[1].Allocated != mib || check.Receive(t, greeted, "the greeting ends") == nil {
		t.Errorf("got %+v, want the size of the raw file, and the primary's size for the overlay", got)
	}
	if want := hello.Disks[0].Allocated + mib; s.total != want || s.hello.Disks[0].Allocated != mib {
		t.Errorf("got a total of %d bytes and the session's disks %+v, want %d and no change", s.total, s.hello.Disks, want)
	}
	check.Must(t, os.Remove(s.disks.Path(0)))
	if err := s.greet(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v without the file, want %v", err, os.ErrNotExist)
	}
}
