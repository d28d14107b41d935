package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
)

func (a *app) config() *cobra.Command {
	var path string
	show := &cobra.Command{
		Use: "show", Short: "Print this host's effective configuration", Args: cobra.NoArgs,
		Long: `Print the defaults, combined with the cluster's settings and the configuration file. The daemon uses
older settings until you reload or restart it. URLs are shown without credentials, path and query.`,
		Example:     "  hamgr config show",
		Annotations: map[string]string{"yaml": "yes"},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("url") {
				return apiv1.Failure(apiv1.CodeBadRequest, "log in to that host and run the command there",
					"hamgr config show reads local files and cannot be used with --url")
			}
			cfg, err := config.Load(path, "")
			if err != nil {
				return err
			}
			text, settings, err := withoutSecrets(cfg)
			if err != nil {
				return fmt.Errorf("format the configuration: %w", err)
			}
			return a.PrintData(settings, text)
		},
	}

	show.Flags().StringVar(&path, "config", config.DefaultPath, "configuration file")
	return command.Group(&cobra.Command{Use: "config", Short: "Show or reload this host's configuration"},
		show, member.Reload(a.App))
}
