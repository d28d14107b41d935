package agent

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// TestMoveReportsOnlyItsOwnResult stores the earlier move directly, because libvirt's test driver has no block jobs.
// The requested directory does not exist, so the error of a new move shows that one was planned.
func TestMoveReportsOnlyItsOwnResult(t *testing.T) {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer host.Close()
	host.Images.Own = t.TempDir()
	dir := t.TempDir() + "/missing"
	const newMove = "0 disks, there is no directory"
	failure := errors.New("the earlier move failed")
	for name, c := range map[string]struct {
		id   moveID
		done bool
		err  error
		want string
	}{
		"same move, done":            {id: moveID{dir: dir}, done: true, want: "1 disks, <nil>"},
		"same move, failed":          {id: moveID{dir: dir}, err: failure, want: failure.Error()},
		"other directory, done":      {id: moveID{dir: "/A"}, done: true, want: newMove},
		"other directory, failed":    {id: moveID{dir: "/A"}, err: failure, want: newMove},
		"other directory, running":   {id: moveID{dir: "/A"}, want: "already being moved to /A"},
		"before the last protection": {id: moveID{dir: dir, protection: 7}, done: true, want: newMove},
	} {
		config := node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
		a := New(node.New(config, noCluster{}))
		a.node.Libvirt, a.ctx = host, t.Context()
		close(a.ready)
		state := apiv1.DiskMove{Domain: "test", Done: c.done, Disks: []apiv1.MovedDisk{{To: c.id.dir + "/vda.qcow2"}}}
		a.relocations.Store("test", &relocation{id: c.id, state: state, err: c.err})

		m, err := a.MoveDisks(t.Context(), "test", apiv1.DiskMoveRequest{Dir: dir + "/"})
		if got := fmt.Sprintf("%d disks, %v", len(m.Disks), err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
