package member

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/internal/safepath"
)

// LogLevelUsage describes the --log-level flag.
const LogLevelUsage = "least severe level to log: debug, info, warn or error (default info)"

// Witness returns the command that runs the daemon of a witness.
func Witness(a *command.App) *cobra.Command {
	var l Local
	var level string
	c := &cobra.Command{
		Use: "witness", Short: "Run this node as a witness, which votes but runs no guests",
		Args: cobra.NoArgs,
		Long: `Provide the third vote that a cluster of two hosts needs for a failover. A witness runs no guests or
replicas, and needs no KVM. To join first, run hamgr token create NAME --witness on a manager, and the printed command
here.`,
		Example: "  hamgr witness",
		RunE: func(cmd *cobra.Command, _ []string) error {
			load := func(path string) (config.Config, error) {
				l.Path = path
				cfg, err := l.Configuration()
				if err != nil {
					return cfg, err
				}
				if cmd.Flags().Changed("socket") {
					cfg.Socket = a.Socket
				}
				cfg.LogLevel = cmp.Or(level, cfg.LogLevel)
				return cfg, cfg.Validate()
			}
			dataDir := cmp.Or(l.DataDir, config.Default().DataDir)
			if err := safepath.RefusePlanted(dataDir); err != nil { // config.Run may load settings from there.
				return fmt.Errorf("--data: %w", err)
			}
			return config.Run(cmd.Context(), l.Path, dataDir, load, func(cfg config.Config) error {
				logs.RedirectGlobals(serve.Log(cfg))
				return serve.Run(cmd.Context(), cfg, a.Version(), serve.Witness{})
			})
		},
	}

	l.Add(c)
	c.Flags().StringVar(&level, "log-level", "", LogLevelUsage)
	c.Flags().StringVar(&l.DataDir, "data", "", "directory for the Raft log (default /var/lib/hamgr)")
	return c
}
