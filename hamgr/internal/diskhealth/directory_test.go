package diskhealth

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/health"
	"github.com/hamgr/hamgr/test/check"
)

func TestWatchDir(t *testing.T) {
	table, dir := new(health.Table), t.TempDir()
	w := WatchDir(t.Context(), table, core.StatePart, dir)
	check.Until(t, "the directory is healthy", func() bool { return w.Part().Health == core.HealthOK })
	if got := table.Parts()[0]; got.Kind != core.StatePart || got.Name != dir || got.Device == "" {
		t.Errorf("got %+v, want the state in %s with its device", got, dir)
	}
}
