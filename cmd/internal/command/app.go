// Package command has the commands that people may give from any machine, over the API. A program adds those of its own.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// App is what the commands of a program share.
type App struct {
	Elsewhere   bool   // the program is hamgr-client, for machines that are no hosts: nothing is asked here
	Release     string // of the program; empty: Version finds out
	Out, ErrOut io.Writer
	Socket      string // as it was given
	Unled       func() // says what helps while no manager leads; nil: nothing

	// Preflight checks this host when its daemon is not running. It is nil in programs that cannot host guests.
	Preflight func(context.Context) ([]apiv1.CheckResult, error)

	hosts   *client.Hosts        // of the cluster at url
	onStale func(warning string) // nil: the command reports stale answers itself
	running *cobra.Command       // set once the command line has been parsed
	url     string
	as      string // the file of a user
	format  string
	wide    bool // tables have all columns, which scripts count
	started bool // the command line was understood
}

// Run runs root, which is a.Root with the program's own commands. Exit codes: 0 done, 1 failed or refused, 2 usage, 3 not found,
// 4 conflict, 5 unreachable.
func (a *App) Run(ctx context.Context, root *cobra.Command, args []string) int {
	own := len(args) // what follows "--" is another program's
	if i := slices.Index(args, "--"); i >= 0 {
		own = i
	}
	for i := own - 1; i > 0; i-- {
		if _, err := time.ParseDuration(args[i]); err == nil && args[i-1] == "--wait" { // it had a time once: hamgr status --wait 30m
			args = slices.Concat(args[:i-1], []string{"--wait=" + args[i]}, args[i+1:])
		}
	}
	root.SetArgs(args)
	root.SetOut(a.Out)
	root.SetErr(a.ErrOut)
	a.ErrOut = safeWriter{a.ErrOut}
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}
	a.onStale = nil // Requests that only explain the error must not add a warning to it.
	return a.fail(plainUsageError(c, err), c.CommandPath())
}

// exitStatus is that of a command which was run for its user, or why it was not run.
type exitStatus struct {
	status int
	error
}

func (e *exitStatus) Error() string {
	if e.error == nil {
		return fmt.Sprint("exit status ", e.status)
	}
	return e.error.Error()
}

// fail prints an error of a command on one line, and what to do about it on another.
func (a *App) fail(err error, command string) int {
	if ended, ok := errors.AsType[*exitStatus](err); ok {
		if ended.error != nil {
			a.fail(ended.error, command)
		}
		return ended.status
	}
	err = a.explainNotRunning(a.explainNotFound(err))
	e, coded := errors.AsType[*apiv1.Error](err)
	switch {
	case errors.Is(err, errNotWell):
		return 1
	case errors.Is(err, context.Canceled):
		fmt.Fprintln(a.ErrOut, a.name()+": interrupted")
		return 1
	default:
		fmt.Fprintln(a.ErrOut, a.name()+":", a.named(ours(oneLine(err.Error()))))
	}
	switch {
	case coded && e.Advice != "":
		fmt.Fprintln(a.ErrOut, "  "+a.named(ours(e.Advice)))
	case !a.started:
		fmt.Fprintf(a.ErrOut, "  run '%s --help' for usage\n", command)
	}
	switch {
	case coded:
		return e.ExitCode()
	case a.started:
		return 1
	}
	return 2
}

// oneLine joins the lines of an error with semicolons.
func oneLine(text string) string {
	lines := strings.FieldsFunc(text, func(c rune) bool { return c == '\n' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "; ")
}

// Root is the program's command, with those of this package.
func (a *App) Root() *cobra.Command {
	c := &cobra.Command{
		Use: a.name(), Short: "Fault tolerance and high availability for KVM guests",
		Long:         aboutHost + exitCodes,
		Example:      "  hamgr check\n  hamgr protect web1\n  hamgr status --watch",
		SilenceUsage: true, SilenceErrors: true, Version: a.Version(),
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			a.started, a.running = true, cmd
			a.warnOnceIfStale()
			a.wide = a.format == "wide" || !isTerminal(a.Out)
			asFile := a.format == "yaml" && cmd.Annotations[writesYAML] != ""
			if !asFile && a.format != "table" && a.format != "wide" && a.format != "json" {
				return apiv1.Failure(apiv1.CodeBadRequest, "use -o table, -o wide or -o json",
					"unknown output format %q", a.format)
			}
			if a.as != "" && a.url == "" && !a.Elsewhere {
				return apiv1.Failure(apiv1.CodeBadRequest, "add the address of a host, such as --url https://10.0.0.1:7400",
					"the client certificate %s can only be used with --url", a.as)
			}
			return nil
		},
	}
	f := c.PersistentFlags()
	f.StringVar(&a.url, "url", os.Getenv("HAMGR_URL"),
		"connect to remote hosts, such as 10.0.0.1 or https://h1:7400,https://h2:7400 (or $HAMGR_URL)")
	f.StringVar(&a.as, "as", os.Getenv("HAMGR_AS"), "client certificate file from hamgr user create (or $HAMGR_AS)")
	f.StringVarP(&a.format, "output", "o", "table", "output format: table, wide (all columns) or json")
	_ = c.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "wide", "json"}, cobra.ShellCompDirectiveNoFileComp))
	help(c, a.Out)
	c.AddCommand(a.protect(), a.unprotect(), a.apply(), a.move(), a.balance(), a.rehearse(), a.verify(), a.start(), a.tune(), a.disks(), a.failover(), a.drain(), a.undrain(), a.mode(), a.solo(), a.scale(), a.status(), a.explain(), a.trace(), a.node(), a.manager(), a.events(), a.event(), a.monitor(), a.alarm(), a.check(), a.dashboard(), a.version())
	if a.Elsewhere {
		c.Long = aboutElsewhere + exitCodes
		a.rename(c)
	} else {
		f.StringVar(&a.Socket, "socket", "",
			"Unix socket of the local daemon (default: as configured, /run/hamgr/hamgr.sock)")
	}
	return c
}

// writesYAML is the annotation of a command that has -o yaml.
const writesYAML = "yaml"

const (
	aboutHost = `hamgr keeps a KVM guest running when its host fails. It continuously replicates the guest's memory and
disks to a backup host, which takes over without a reboot and without dropping connections.

Each host runs the daemon, hamgr serve. You can manage the cluster from any host.
`
	aboutElsewhere = `hamgr keeps a KVM guest running when its host fails. hamgr-client manages a cluster from a machine
that is not part of it, such as your laptop.

Set $HAMGR_URL to the address of a host and $HAMGR_AS to your client certificate. To get a certificate, run hamgr user
create on a manager. hamgr-client remembers the cluster's other hosts, and switches to one of them if that host fails.
`
	exitCodes = `
Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 conflict, 5 cluster unreachable.`
)
