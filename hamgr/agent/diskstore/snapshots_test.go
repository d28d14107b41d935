package diskstore

import (
	"errors"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

// Release also precedes the rewrite of an overlay that the guest has left in a planned move.
func TestCopyWithInternalSnapshotsIsNotReleased(t *testing.T) {
	plain, taken := qcow2.Header{}.Bytes(), qcow2.Header{}.Bytes()
	taken[63] = 1 // the number of snapshots
	for name, c := range map[string]struct {
		create func(path string) error
		want   error
	}{
		"no snapshot":        {func(path string) error { return os.WriteFile(path, plain, 0o600) }, nil},
		"a snapshot":         {func(path string) error { return os.WriteFile(path, taken, 0o600) }, ErrInUse},
		"it cannot be known": {func(path string) error { return os.Mkdir(path, 0o700) }, unix.EISDIR},
	} {
		t.Run(name, func(t *testing.T) {
			s, state := Store{Host: "h3", Dir: t.TempDir()}, protectedOn("h1", "h2", 9)
			check.Must(t, c.create(s.put(t, 5, files{"made-by-hamgr": list + "vdb.own.qcow2\n"})+"/vdb.own.qcow2"))
			released := false
			err := s.Release(s.list(t, state)[0], Deletion{
				State: func() core.State { return state },
				InUse: func([]string) (bool, error) { return false, nil },
				Lock:  new(sync.Mutex),
			}, func() error {
				released = true
				return nil
			})
			if !errors.Is(err, c.want) || released != (c.want == nil) {
				t.Errorf("got %v and released = %t, want %v", err, released, c.want)
			}
		})
	}
}
