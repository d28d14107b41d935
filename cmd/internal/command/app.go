// Package command provides what all commands share. The commands themselves are in its subfolders, and package all
// lists them.
//
// Start with app.go and root.go. connect.go reaches the cluster, output.go prints results, wrap.go fits them to a
// terminal, errors.go reports failures, and watcher.go waits for changes. help.go, usage.go and completion.go describe
// the command line.
package command

import (
	"context"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/jsonerror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/days"
)

// App holds the state that the commands of a program share.
type App struct {
	// ClientOnly is set by hamgr-client, which runs outside the cluster and has no local daemon to connect to.
	ClientOnly bool
	// Release is the program's version. If it is empty, Version uses the build information.
	Release     string
	Out, ErrOut io.Writer
	// Socket is the value of --socket.
	Socket string
	// OnNoLeader, if not nil, prints advice when hamgr status finds that the cluster has no leader.
	OnNoLeader func()

	// Preflight checks this host when its daemon is not running. It is nil in programs that cannot host guests.
	Preflight func(context.Context) ([]apiv1.CheckResult, error)

	hosts   *client.Hosts        // the hosts of the cluster at --url
	OnStale func(warning string) // called for a response that may be out of date; nil to ignore that
	tooOld  uint32               // set atomically after the warning about a daemon below core.MinLevel; an App is copied
	running *cobra.Command       // nil until the command line has been parsed; errors until then are usage errors
	printed bool                 // Out has received a JSON document or raw data, so no error may follow there
	URL     string               // the value of --url
	as      string               // the value of --as, a client certificate file
	Format  string               // the value of --output
	Wide    bool                 // tables include all columns, as scripts expect
}

// Run executes a command line, prints any error, and returns the exit code. root is the result of Root, with the
// program's own commands added.
func (a *App) Run(ctx context.Context, root *cobra.Command, args []string) int {
	// Rewrite "--wait 30m" to "--wait=30m". The value is optional, and pflag supports that only in the second form.
	// Arguments after "--" belong to another program, and are left alone.
	end := len(args)
	if i := slices.Index(args, "--"); i >= 0 {
		end = i
	}
	for i := end - 1; i > 0; i-- {
		if _, err := days.ParseDuration(args[i]); err == nil && args[i-1] == "--wait" {
			args = slices.Concat(args[:i-1], []string{"--wait=" + args[i]}, args[i+1:])
		}
	}

	acceptDays(root)
	groupByTask(root) // for the generator of the command reference
	root.SetArgs(args)
	root.SetOut(a.Out)
	root.SetErr(a.ErrOut)
	a.ErrOut = SafeWriter{W: a.ErrOut}
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}
	a.OnStale = nil // Requests that only explain the error must not add a warning to it.
	if a.running == nil && jsonerror.Wanted(args) {
		a.Format = "json"
	}
	return a.report(plainUsageError(c, err), c.CommandPath(), a.JSON() && !a.printed)
}

// Main runs the process's command line until it ends or is interrupted, and exits with its exit code.
func (a *App) Main(root *cobra.Command) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := a.Run(ctx, root, os.Args[1:])
	stop()
	os.Exit(code)
}
