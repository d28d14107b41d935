package command

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Root returns the program's root command, with the global flags and the given commands.
func (a *App) Root(commands func(*App) []*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: a.ProgramName(), Short: "Fault tolerance and high availability for KVM guests",
		Long:         aboutHost + exitCodes,
		Example:      "  hamgr check\n  hamgr protect web1\n  hamgr status --watch",
		SilenceUsage: true, SilenceErrors: true, Version: a.Version(),
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			a.running = cmd
			a.warnOnceIfStale()
			a.Wide = a.Format == "wide" || !IsTerminal(a.Out)
			wantsYAML := a.Format == "yaml" && cmd.Annotations[WritesYAML] != ""
			if !wantsYAML && a.Format != "table" && a.Format != "wide" && a.Format != "json" {
				return apiv1.Failure(apiv1.CodeBadRequest, "use -o table, -o wide or -o json",
					"unknown output format %q", a.Format)
			}
			if a.as != "" && a.URL == "" && !a.ClientOnly {
				return apiv1.Failure(apiv1.CodeBadRequest,
					"add the address of a host, such as --url https://10.0.0.1:7400",
					"the client certificate %s can only be used with --url", a.as)
			}
			return nil
		},
	}

	f := c.PersistentFlags()
	f.StringVar(&a.URL, "url", os.Getenv("HAMGR_URL"),
		"connect to remote hosts, such as 10.0.0.1 or https://h1:7400,https://h2:7400 (or $HAMGR_URL)")
	f.StringVar(&a.as, "as", os.Getenv("HAMGR_AS"), "client certificate file from hamgr user create (or $HAMGR_AS)")
	f.StringVarP(&a.Format, "output", "o", "table", "output format: table, wide (all columns) or json")
	CompleteFlag(c, "output", "table", "wide", "json")
	setUpHelp(c, a.Out)
	c.AddCommand(a.dashboard(), a.version())
	c.AddCommand(commands(a)...)
	if a.ClientOnly {
		c.Long = aboutClient + exitCodes
		a.adaptHelp(c)
	} else {
		f.StringVar(&a.Socket, "socket", "",
			"Unix socket of the local daemon (default: as configured, /run/hamgr/hamgr.sock)")
	}
	return c
}

// WritesYAML is the annotation that marks a command as supporting -o yaml.
const WritesYAML = "yaml"

const (
	aboutHost = `hamgr keeps a KVM guest running when its host fails. It continuously replicates the guest's memory and
disks to a backup host, which takes over without a reboot and without dropping connections.

Each host runs the daemon, hamgr serve. You can manage the cluster from any host.
`
	aboutClient = `hamgr keeps a KVM guest running when its host fails. hamgr-client manages a cluster from a machine
that is not part of it, such as your laptop.

Set $HAMGR_URL to the address of a host and $HAMGR_AS to your client certificate. To get a certificate, run hamgr user
create on a manager. hamgr-client remembers the cluster's other hosts, and switches to one of them if that host fails.
`
	exitCodes = `
Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 conflict, 5 cluster unreachable.`
)
