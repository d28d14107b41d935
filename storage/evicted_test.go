package storage

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// The goroutine that ends the victim has not had its turn yet.
func TestEvictedCopyAcceptsNothing(t *testing.T) {
	for name, call := range map[string]func(*life) error{
		"a check":   (*life).Check,
		"a write":   func(l *life) error { return l.fill(1, 'b') },
		"a commit":  func(l *life) error { return l.commit(1) },
		"a failure": func(l *life) error { return l.Fail(os.ErrClosed) },
		"a failed write": func(l *life) error {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.failWrite(os.ErrClosed)
		},
		"a resync in place": func(l *life) error { l.giveUpOlder(); return l.broken },
		"an exemption":      func(l *life) error { return l.space.Load().exempt() },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).begin)
			l.space.Load().evicted.Store(true)
			if err := call(l); !errors.Is(err, errEvicted) {
				t.Errorf("got %v, want %v", err, errEvicted)
			}
			l.wantBootable()
		})
	}
}

func TestOverlaysWithACommitAreNotExpendable(t *testing.T) {
	if got := newLife(t, (*life).stage).expendable(); len(got) > 0 {
		t.Errorf("got the expendable files %v, want none", got)
	}
}

// A standby has the image open, so its removal alone would free nothing.
func TestEvictionEmptiesOnlyImagesThatCannotBeBooted(t *testing.T) {
	seed := func(l *life) error {
		return errors.Join(l.create(nil), l.fill(0, 'a'), l.Reached(wire.Moment{Session: "a", Epoch: 1}))
	}
	for name, c := range map[string]struct {
		prepare  func(*life) error
		wantSize int64
	}{
		"a seed":          {prepare: seed},
		"a staged resync": {prepare: (*life).begin, wantSize: 2 * Block},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, c.prepare)
			standby, err := os.Open(l.Path(0))
			check.Must(t, err)
			defer standby.Close()

			l.evict()
			stat, err := standby.Stat()
			check.Must(t, err)
			if stat.Size() != c.wantSize {
				t.Errorf("got an image of %d bytes, want %d", stat.Size(), c.wantSize)
			}
		})
	}
}

func TestWriteKeepsAnEvictionOutOfItsFileSystem(t *testing.T) {
	l := newLife(t, (*life).begin)
	check.Must(t, l.unlessEvicted(0, func() error {
		if gate := l.space.Load().gate(l.files[0].fileSystem()); gate.TryLock() {
			gate.Unlock()
			t.Error("got an open gate during a write, want a closed one")
		}
		return nil
	}))
}
