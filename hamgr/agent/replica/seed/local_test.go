package seed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// localCopy holds the arguments of CopyLocally.
type localCopy struct {
	*Sender
	dir      string
	to       *storage.Disks
	base     io.ReaderAt
	cancel   context.CancelFunc
	progress error
	left     []uint64
}

// copyOf copies the replica of a sender, after prepare has changed the arguments.
func copyOf(t *testing.T, s *Sender, prepare func(*localCopy)) (*localCopy, error) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := &localCopy{Sender: s, dir: t.TempDir(), base: strings.NewReader(""), cancel: cancel}
	var err error
	c.to, err = storage.CreateDisksIn(c.dir, "a", s.hello.Disks, nil)
	check.Must(t, err)
	t.Cleanup(func() { c.to.Close() })
	prepare(c)
	return c, CopyLocally(ctx, s.node, s.hello, s.disks, []io.ReaderAt{nil, c.base}, c.to, func(left uint64) error {
		c.left = append(c.left, left)
		return c.progress
	})
}

func TestLocalSeedEqualsItsSource(t *testing.T) {
	s := newSite(t, t.TempDir())
	c, err := copyOf(t, s.sender, func(*localCopy) {})
	check.Must(t, err)
	want, wantErr := os.ReadFile(s.replica.Path(0))
	got, err := os.ReadFile(c.to.Path(0))
	check.Must(t, errors.Join(wantErr, err))
	if commit := storage.Inspect(c.dir).Commit; commit != (wire.Moment{Session: "a", Epoch: s.epoch}) || !bytes.Equal(got, want) {
		t.Errorf("got a seed at %v, want an equal one at epoch %d", commit, s.epoch)
	}
	if size := s.hello.Disks[0].Size; !slices.Equal(c.left[:2], []uint64{size, size - mib}) {
		t.Errorf("got %v bytes left, want them to fall from %d", c.left, size)
	}
}

type unreadableBase struct{ err error }

func (b unreadableBase) ReadAt([]byte, int64) (int, error) { return 0, b.err }

func TestLocalSeedReportsAFailedDevice(t *testing.T) {
	c, err := copyOf(t, jobOverBase(t).Sender, func(c *localCopy) {
		c.base = unreadableBase{&os.PathError{Op: "read", Path: c.disks.Path(1), Err: syscall.EIO}}
	})
	if failure := c.node.Storage.Failed(c.disks.Path(1)); !errors.Is(err, syscall.EIO) || failure == nil {
		t.Errorf("got %v and the storage's failure %v, want an I/O error in both", err, failure)
	}
}

func TestFailedLocalSeedClaimsNoCommit(t *testing.T) {
	for want, prepare := range map[string]func(*localCopy){
		node.ErrBaseLost.Error():        func(*localCopy) {},
		context.Canceled.Error():        func(c *localCopy) { c.cancel() },
		iotest.ErrTimeout.Error():       func(c *localCopy) { c.base = unreadableBase{iotest.ErrTimeout} },
		storage.ErrReplicaEnded.Error(): func(c *localCopy) { check.Must(t, c.disks.Freeze(0)) },
		"not wanted":                    func(c *localCopy) { c.progress = errors.New("not wanted") },
		"broken source":                 func(c *localCopy) { c.disks.Fail(errors.New("broken source")) },
		"broken seed":                   func(c *localCopy) { c.to.Fail(errors.New("broken seed")) },
		"worn out":                      func(c *localCopy) { c.node.Storage.NoteFailure(c.disks.Path(0), "worn out") },
	} {
		c, err := copyOf(t, jobOverBase(t).Sender, prepare)
		if commit := storage.Inspect(c.dir).Commit; err == nil || !strings.Contains(err.Error(), want) || commit.Epoch != 0 {
			t.Errorf("got %v and a seed at %v, want %q and no commit", err, commit, want)
		}
	}
}

func TestLocalSeedWaitsBrieflyForUnknownBases(t *testing.T) {
	for known, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: basesPatience} {
		s := jobOverBase(t).Sender
		loop := s.node.Libvirt.Images.Own // The records of the bases cannot be read through it.
		check.Must(t, errors.Join(os.Remove(loop), os.Symlink(loop, loop)))
		synctest.Test(t, func(t *testing.T) {
			defer time.AfterFunc(known, func() { os.Remove(loop) }).Stop()
			began := time.Now()
			c, err := copyOf(t, s, func(*localCopy) {})
			took, lost := time.Since(began).Truncate(time.Second), errors.Is(err, node.ErrBaseLost)
			if err == nil || lost != (known == want) || took != want || storage.Inspect(c.dir).Commit.Epoch != 0 {
				t.Errorf("got %v after %v, want a failure after %v and no commit", err, took, want)
			}
		})
	}
}

func TestLocalSeedIsFlushedBeforeItClaimsACommit(t *testing.T) {
	s, v := newSite(t, t.TempDir()), volume.ForTest(t, 64*mib)
	c, err := copyOf(t, s.sender, func(c *localCopy) {
		var err error
		c.dir = v.Dir() + "/seed"
		check.Must(t, c.to.Close())
		c.to, err = storage.CreateDisksIn(c.dir, "a", c.hello.Disks, nil)
		check.Must(t, errors.Join(err, v.FailIO()))
	})
	if commit := storage.Inspect(c.dir).Commit; !errors.Is(err, storage.ErrBroken) || commit.Epoch != 0 {
		t.Errorf("got %v and a seed at %v, want a broken one without a commit", err, commit)
	}
}
