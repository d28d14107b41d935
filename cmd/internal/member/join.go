// Package member contains the commands that hosts and witnesses share: join, witness and support-bundle.
package member

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

// Join returns the command hamgr join. onlyWitness is set by a program that cannot be a host.
func Join(a *command.App, onlyWitness bool) *cobra.Command {
	var l Local
	witness := onlyWitness
	c := &cobra.Command{
		Use: "join <token>", Short: "Join this machine to a cluster", Args: cobra.ExactArgs(1),
		Long: `Join a cluster with a token from hamgr cluster init or hamgr token create, and start the service. Pass -
to read the token from standard input, which keeps it out of the process list and the shell's history.`,
		Example: "  hamgr join 10.0.0.1:7400/h2/3b7c.../WX5T...\n  hamgr join - < token.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			token, err := ReadToken(args[0], cmd.InOrStdin())
			if err != nil {
				return apiv1.Failure(apiv1.CodeBadRequest, "", "%v", err)
			}
			if token.Node == identity.AnyName {
				token.Node = cfg.Node
				if err := config.CheckName(token.Node); err != nil {
					return apiv1.Failure(apiv1.CodeBadRequest, "pass a name, such as --node h2", "%v", err)
				}
			} else if l.Node != "" && l.Node != token.Node {
				return apiv1.Failure(apiv1.CodeBadRequest, "omit --node",
					"the token is for %s, not for %s", token.Node, l.Node)
			}
			// A token for another name was probably pasted on the wrong host.
			if host, _, _ := strings.Cut(cfg.Node, "."); host != token.Node && !witness {
				err := command.Confirm(cmd, "The token is for %s, but this host is named %s.", token.Node, cfg.Node)
				if err != nil {
					return err
				}
			}
			settings, err := join(cmd.Context(), cfg, token, witness)
			if err != nil {
				return err
			}
			message := fmt.Sprintf("This host is now node %s of cluster %s.\n", settings.Node, settings.Cluster)
			status, manualStep := l.Start(cmd.Context(), cfg)
			l.WarnOfFailedChecks(a.ErrOut)
			if settings.Witness {
				message = fmt.Sprintf("This machine is now witness %s of cluster %s.\n",
					settings.Node, settings.Cluster)
			}
			fmt.Fprint(a.ErrOut, SecondAddressAdvice(cfg, settings.Addr))
			switch {
			case manualStep == "":
				message += nextStep(status) + "\n"
			case settings.Witness:
				message += "  start it:  " + manualStep + ", or without systemd: hamgr witness\n"
			default:
				message += "  start it:  " + manualStep + "\n"
			}
			return a.Printf(map[string]string{"node": settings.Node, "cluster": settings.Cluster}, "%s", message)
		},
	}

	l.Add(c)
	l.AddNoStartFlag(c)
	c.Flags().StringVar(&l.Node, "node", "",
		"name of this node, if the token is for several hosts (default: the hostname)")
	if !onlyWitness {
		c.Flags().BoolVar(&witness, "witness", false, "join as a witness, which votes but runs no guests")
	}
	return command.WithYesFlag(c)
}

// nextStep returns the advice for a user who has just added a node.
func nextStep(s apiv1.Status) string {
	if len(s.Nodes) < 3 {
		return "Next: run hamgr join on a third host, or on a witness. Failover needs at least three nodes."
	}
	return "Next: hamgr protect GUEST, on any host. Run hamgr check to verify this host's setup."
}
