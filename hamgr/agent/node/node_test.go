package node

import (
	"context"
	"io"
	"log/slog"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type managers struct{ s core.State }

func (m managers) State() core.State                         { return m.s }
func (managers) Watch() (<-chan struct{}, func())            { return nil, func() {} }
func (managers) Propose(context.Context, core.Command) error { return nil }
