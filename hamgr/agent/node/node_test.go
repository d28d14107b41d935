package node

import (
	"io"
	"log/slog"

	"github.com/hamgr/hamgr/test/check"
)

func quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

var must = check.Must
