package backup

import (
	"context"
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &command.App{Out: out, ErrOut: errOut}
	return a.Run(ctx, a.Root(Commands), args)
}
