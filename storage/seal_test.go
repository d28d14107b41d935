package storage

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSealSaysWhyItHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*life) error
		want    error
	}{
		"no commit":    {prepare: func(l *life) error { return l.create(nil) }, want: ErrIncomplete},
		"failed flush": {prepare: (*life).protect, want: unix.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, c.prepare)
			if err := l.failing("flush vdb.raw", unix.EIO, l.Seal); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
