// Command hamgr keeps virtual machines running when their host dies.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/hamgr/internal/backup"
	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/cmd/internal/member"
)

// release is set by the linker.
var release = ""

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// app has the commands that belong to a host, besides those of any machine.
type app struct{ *command.App }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &app{&command.App{Release: release, Out: out, ErrOut: errOut}}
	a.OnNoLeader, a.Preflight = a.adviseOnWaitingGuests, preflight
	code := a.Run(ctx, a.root(), args)
	if code == unreachable && a.Local() {
		a.adviseOnWaitingGuests()
	}
	return code
}

// unreachable is the exit code of a command that no hamgr has answered.
const unreachable = 5

func (a *app) root() *cobra.Command {
	c := a.Root(all.Commands)
	for _, sub := range c.Commands() {
		if sub.Name() == "node" {
			sub.AddCommand(a.setAddress())
		}
	}
	c.AddCommand(a.cluster(), a.token(), member.Join(a.App, false), a.serve(), member.Witness(a.App), member.SupportBundle(a.App), a.user(), a.state(), a.config(), a.release(), a.chaos(), a.manual(), a.hostShutdown())
	c.AddCommand(backup.Commands(a.App)...)
	return c
}
