package storage

import (
	"errors"
	"os"
	"testing"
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
