// Package all lists the commands that use only the HTTP API, and so work on any machine.
package all

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/cluster"
	"github.com/hamgr/hamgr/cmd/internal/command/console"
	"github.com/hamgr/hamgr/cmd/internal/command/guest"
	"github.com/hamgr/hamgr/cmd/internal/command/move"
	"github.com/hamgr/hamgr/cmd/internal/command/scale"
	"github.com/hamgr/hamgr/cmd/internal/command/status"
)

// Commands returns those commands, for command.App.Root.
func Commands(a *command.App) []*cobra.Command {
	return slices.Concat(guest.Commands(a), move.Commands(a), status.Commands(a),
		cluster.Commands(a), console.Commands(a), scale.Commands(a))
}
