package status

import (
	"context"
	"io"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/test/commandtest"
)

// newNode returns a fake node for the commands to call.
func newNode(t *testing.T) *commandtest.Node { return commandtest.New(t, run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &command.App{Out: out, ErrOut: errOut}
	return a.Run(ctx, a.Root(AllCommands), args)
}

// AllCommands is all.Commands. That package imports this one, so only the external test package can set it.
var AllCommands func(*command.App) []*cobra.Command
