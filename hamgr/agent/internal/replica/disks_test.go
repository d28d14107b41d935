package replica

import (
	"log/slog"
	"math"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// TestResyncWaitsForThePreviousMerge checks that an unfinished merge never leads to a resync in place.
func TestResyncWaitsForThePreviousMerge(t *testing.T) {
	config := node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	host := New(node.New(config, &managers{}), nil)
	for name, c := range map[string]struct {
		merging int  // the number of calls that do not finish the merge
		wanted  bool // the cluster still wants the replica
		calls   int  // 0 for any number
		refused bool
	}{
		"the merge ends":       {merging: 3, wanted: true, calls: 4},
		"the merge never ends": {merging: math.MaxInt, wanted: true, refused: true},
		"the primary gives up": {merging: 3, calls: 1, refused: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &replica{host: host, node: host.node, ctx: t.Context(), hello: wire.Hello{Domain: "g1"}}
			if c.wanted {
				r.admitted = math.MaxUint64 // The known state is too old to say otherwise.
			}
			calls := 0
			err := r.stageResync(func(func()) error {
				if calls++; calls <= c.merging {
					return storage.ErrMerging
				}
				return nil
			})
			if (err != nil) != c.refused || c.calls != 0 && calls != c.calls {
				t.Errorf("%s: got %v after %d calls", name, err, calls)
			}
		})
	}
}
