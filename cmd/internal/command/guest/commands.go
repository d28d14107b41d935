// Package guest contains the commands that protect a guest and change its options, disks and definition. Start with
// protect.go. The files of each other command begin with its name: apply, disk, grow, snapshot, solo and tune.
package guest

import (
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

// app adds the commands of this package to the state that all commands share.
type app struct{ *command.App }

// Commands returns the commands of this package.
func Commands(shared *command.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{
		a.protect(), a.unprotect(), a.apply(), a.rehearse(), a.verify(), a.tune(),
		a.disks(), a.mode(), a.solo(), a.grow(), a.snapshot(),
	}
}
