// Package functioncmd contains the command line that hamgr-dhcp and hamgr-nat share. Both are network functions: programs
// that run on two hosts and replicate their own state with package vnf.
package functioncmd

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/jsonerror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// New returns a program's root command, with the subcommands serve and check. load reads the configuration file,
// which is at path unless --config is given. serve runs the network function until its context ends.
func New[Config any](
	name, short, release, path string,
	load func(path string) (Config, error),
	serve func(context.Context, Config) error,
) *cobra.Command {
	root := &cobra.Command{Use: name, Short: short, Version: release, SilenceUsage: true, SilenceErrors: true}
	root.PersistentFlags().StringVar(&path, "config", path, "configuration file; use the same one on all hosts")
	root.AddCommand(&cobra.Command{
		Use:   "serve",
		Short: "Run the service on this host",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := load(path)
			if err != nil {
				return err
			}
			return serve(cmd.Context(), config)
		},
	}, &cobra.Command{
		Use:   "check",
		Short: "Validate the configuration file",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := load(path); err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), path, "is right")
			return nil
		},
	})

	return root
}

// ConfigPath returns the path of the configuration file, for subcommands that a program adds itself.
func ConfigPath(cmd *cobra.Command) string { return cmd.Flag("config").Value.String() }

// Main runs the root command until it returns or is interrupted. On an error, it prints one line and exits with 1.
func Main(root *cobra.Command) {
	log.SetFlags(0) // systemd's journal adds timestamps
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, root, os.Args[1:])
	stop()
	os.Exit(code)
}

func run(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	e := apiv1.Error{Code: apiv1.CodeFailed, Message: strings.ReplaceAll(err.Error(), "\n", "; ")}
	if jsonerror.Wanted(args) {
		_ = json.NewEncoder(root.OutOrStdout()).Encode(jsonerror.Document{Error: e}) // The text below still reports it.
	}
	fmt.Fprintf(root.ErrOrStderr(), "%s: %s\n", root.Name(), e.Message)
	return 1
}
