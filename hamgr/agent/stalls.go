package agent

import (
	"context"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// StalledStorage probes the storage of the paths and of a guest's replica, and returns the parts that do not answer.
func (a *Agent) StalledStorage(ctx context.Context, name string, paths []string) ([]core.Part, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	stalled := a.node.Storage.Stalled(ctx, slices.Concat(paths, a.node.Storage.ReplicaPaths(name))...)
	return distinctParts(stalled), ctx.Err()
}

func distinctParts(byPath map[string]core.Part) []core.Part {
	parts := slices.SortedFunc(maps.Values(byPath), core.Part.Compare)
	return slices.CompactFunc(parts, func(a, b core.Part) bool { return a.Compare(b) == 0 })
}
