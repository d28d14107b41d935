package node

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestReportThatSucceededAfterItsTimeout(t *testing.T) {
	timeout := context.DeadlineExceeded
	for name, c := range map[string]struct {
		kind    core.Kind
		answers []error
		want    error
	}{
		"the first attempt was committed": {core.Synced, []error{timeout, core.ErrWrongPhase}, nil},
		"the sync was given up":           {core.Synced, []error{timeout, core.ErrStaleGeneration}, core.ErrStaleGeneration},
		"there was no earlier attempt":    {core.Synced, []error{core.ErrWrongPhase}, core.ErrWrongPhase},
		"a handover was refused":          {core.FailOver, []error{timeout, core.ErrWrongPhase}, core.ErrWrongPhase},
	} {
		cluster := &clustertest.Stub{}
		cluster.Fail(c.answers...)
		n := &Node{Config: Config{Log: slog.New(slog.DiscardHandler)}, Cluster: cluster}
		if err := n.Tell(t.Context(), core.Command{Kind: c.kind}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
