// Package member contains the commands that hosts and witnesses share: join, witness and support-bundle.
package member

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// Join returns the command hamgr join. onlyWitness is set by a program that cannot be a host.
func Join(a *command.App, onlyWitness bool) *cobra.Command {
	var l Local
	witness := onlyWitness
	c := &cobra.Command{
		Use: "join <token>", Short: "Join this machine to a cluster", Args: cobra.ExactArgs(1),
		Long: `Join a cluster with a token from hamgr cluster init or hamgr token create, and start the service. Pass -
to read the token from standard input, which keeps it out of the process list and the shell's history.

A witness is a machine without guests. It provides the third vote in a cluster of two hosts.`,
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

// join redeems the token, and stores the node's certificate and the settings that it receives from the cluster.
func join(
	ctx context.Context, cfg config.Config, token identity.Token, witness bool,
) (settings config.Known, err error) {
	if err := CheckNotMember(cfg); err != nil {
		return settings, err
	}
	addr, err := Address(ctx, cfg, token.Host)
	if err != nil {
		return settings, err
	}

	err = identity.MakeDir(cfg.Identity)
	if err == nil {
		err = unix.Access(cfg.Identity, unix.W_OK)
	}
	if err != nil { // checked first, because the token can be used only once
		return settings, apiv1.Failure(apiv1.CodeRefused, "run it as root",
			"%s cannot be written: %v", cfg.Identity, err)
	}

	token.Witness = witness
	// The callback receives the cluster's settings as JSON.
	err = identity.Join(ctx, cfg.Identity, token, addr, transport.DialPlain, func(addr netip.Addr, text []byte) error {
		if err := json.Unmarshal(text, &settings); err != nil {
			return err
		}
		settings.Node, settings.Addr, settings.Witness = token.Node, addr.String(), witness
		return config.WriteKnown(cfg.Identity, settings)
	})
	if errors.Is(err, identity.ErrRefused) {
		return settings, apiv1.Failure(apiv1.CodeRefused,
			"a failed join does not use up the token; to get a new one, run hamgr token create on a manager", "%v", err)
	}
	if err != nil {
		return settings, apiv1.Failure(apiv1.CodeUnreachable,
			"check that hamgr is running there, and that its port is open", "%v", err)
	}

	id, err := identity.Load(cfg.Identity)
	if err != nil || witness || !id.Credential().Witness {
		return settings, err
	}
	settings.Witness = true // the token was created with --witness
	return settings, config.WriteKnown(cfg.Identity, settings)
}

// maxTokenInput is far more than a token needs.
const maxTokenInput = 4096

// ReadToken parses a token from the command line, or from the first line of stdin if arg is "-".
func ReadToken(arg string, stdin io.Reader) (identity.Token, error) {
	if arg != "-" {
		return identity.ParseToken(arg)
	}
	line, err := bufio.NewReader(io.LimitReader(stdin, maxTokenInput)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return identity.Token{}, fmt.Errorf("read the token from standard input: %w", err)
	}
	// The line may be the whole command that hamgr token create prints, or start with a byte order mark.
	line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
	return identity.ParseToken(strings.TrimPrefix(line, "hamgr join "))
}

// CheckNotMember returns an error if this machine is a node of a cluster, or still has the Raft log of one.
func CheckNotMember(cfg config.Config) error {
	raftDir := serve.RaftDir(cfg.DataDir)
	if identity.Exists(cfg.Identity) {
		return apiv1.Failure(apiv1.CodeConflict,
			"to join another cluster, stop hamgr and remove "+cfg.Identity+" and "+raftDir,
			"this host is already part of a cluster")
	}
	if _, err := os.Stat(raftDir); err == nil {
		return apiv1.Failure(apiv1.CodeConflict,
			"remove "+raftDir+"; to keep its protection policies, first run hamgr state save --data "+
				cfg.DataDir+" FILE",
			"this host still has the Raft log of an earlier cluster")
	}
	return nil
}

// nextStep returns the advice for a user who has just added a node.
func nextStep(s apiv1.Status) string {
	if len(s.Nodes) < 3 {
		return "Next: run hamgr join on a third host, or on a witness. Failover needs at least three nodes."
	}
	return "Next: hamgr protect GUEST, on any host. Run hamgr check to verify this host's setup."
}
