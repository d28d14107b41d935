package cluster

import (
	"context"
	"io"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/test/commandtest"
)

// newNode returns a fake node for the commands to call.
func newNode(t *testing.T) *commandtest.Node { return commandtest.New(t, run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &command.App{Out: out, ErrOut: errOut}
	return a.Run(ctx, a.Root(Commands), args)
}
