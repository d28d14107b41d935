package archive

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAReadOnlyParentNeedsNoRecordOfItsDependent(t *testing.T) {
	full, g := t.TempDir(), newGuest()
	parent := chainOf(t, g.night(t, full, 1))
	b, err := Write(t.Context(), t.TempDir(), g.source(), options(parent))
	check.Must(t, err)

	for name, c := range map[string]struct {
		errno unix.Errno
		want  error
	}{
		"writable":  {},
		"read-only": {errno: unix.EROFS},
		"failing":   {errno: unix.EIO, want: unix.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			if err := failing(t, full, "open", c.errno, b.notifyParent); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
