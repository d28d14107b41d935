// Package program is what hamgr-dhcp and hamgr-nat have in common: network functions whose state hamgr keeps on two hosts.
package program

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// New makes a program's command. load reads the file at path, which --config can change, and serve runs the function with it.
func New(name, short, release string, path *string, load func() error, serve func(context.Context) error) *cobra.Command {
	root := &cobra.Command{Use: name, Short: short, Version: release, SilenceUsage: true, SilenceErrors: true}
	root.PersistentFlags().StringVar(path, "config", *path, "configuration file; use the same one on all hosts")
	root.AddCommand(
		&cobra.Command{Use: "serve", Short: "Run the service on this host", Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(); err != nil {
				return err
			}
			return serve(cmd.Context())
		}},
		&cobra.Command{Use: "check", Short: "Validate the configuration file", Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(); err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), *path, "is right")
			return nil
		}})
	return root
}

// Main runs a program's command, and ends the process. An error is one line.
func Main(root *cobra.Command) {
	log.SetFlags(0) // systemd's journal has the time
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, root)
	stop()
	os.Exit(code)
}

func run(ctx context.Context, root *cobra.Command) int {
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %s\n", root.Name(), strings.ReplaceAll(err.Error(), "\n", "; "))
		return 1
	}
	return 0
}

// Start makes a function of its state.
type Start = func(state any, c vnf.Config) (*vnf.Function, error)

// Join has hamgr on this host look after a function of that name.
func Join(name string) Start {
	return func(state any, c vnf.Config) (*vnf.Function, error) { return vnf.Join(name, state, c) }
}
