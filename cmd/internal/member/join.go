// Package member contains the commands that hosts and witnesses share: join, witness and support-bundle.
package member

import (
	"bufio"
	"cmp"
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
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/logs"
)

// Local holds the flags of commands that use this machine's files. Add defines --config, --addr and --identity.
type Local struct {
	Path     string // the configuration file
	Node     string // set by the commands that define --node
	Addr     string
	Identity string // the directory with the node's certificate and key
	DataDir  string // set by the commands that define --data
	noStart  bool

	failedChecks []apiv1.CheckResult // found by Start
}

// Add defines the common flags on c.
func (l *Local) Add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	f.StringVar(&l.Addr, "addr", "", "IP address at which the other nodes reach this node (default: as configured)")
	f.StringVar(&l.Identity, "identity", "",
		"directory of the certificate and key of this node (default /var/lib/hamgr/identity)")
}

// Configuration loads the configuration file, and overrides its settings with the flags.
func (l *Local) Configuration() (config.Config, error) {
	cfg, err := config.Load(l.Path, l.Identity)
	cfg.Node = cmp.Or(l.Node, cfg.Node)
	cfg.Addr = cmp.Or(l.Addr, cfg.Addr)
	cfg.DataDir = cmp.Or(l.DataDir, cfg.DataDir)
	return cfg, err
}

// Address returns the address at which the other nodes will reach this one. It must be a permanent address of this
// host. Names are not accepted, because DNS can be down during a failover. If no address is configured, the result is
// the source address of the route to node (host:port), or the host's only address if node is empty.
func Address(ctx context.Context, cfg config.Config, node string) (addr netip.Addr, err error) {
	switch {
	case cfg.Addr == "" && node == "":
		addr, err = netcheck.OnlyAddress()
	case cfg.Addr == "":
		addr, err = netcheck.AddressTo(ctx, node)
	default:
		if addr, err = netip.ParseAddr(cfg.Addr); err != nil || addr.IsUnspecified() || addr.IsMulticast() {
			return addr, apiv1.Failure(apiv1.CodeBadRequest, "pass an address, such as --addr 10.0.0.1",
				"%q is not the IP address of a host", cfg.Addr)
		}
		err = netcheck.CheckAddress(addr)
	}
	if err != nil {
		return addr, apiv1.Failure(apiv1.CodeBadRequest,
			"pass --addr with a permanent address of this host that the other hosts can reach", "%v", err)
	}
	return addr, nil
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

// LogLevelUsage describes the --log-level flag.
const LogLevelUsage = "least severe level to log: debug, info, warn or error (default info)"

// Witness returns the command that runs the daemon of a witness.
func Witness(a *command.App) *cobra.Command {
	var l Local
	var level string
	c := &cobra.Command{
		Use: "witness", Short: "Run this node as a witness, which votes but runs no guests",
		Args: cobra.NoArgs,
		Long: `Run this node as a witness, which provides the third vote in a cluster of two hosts. Without a third
vote, guests cannot fail over when one of the two hosts fails. A witness runs no guests or replicas, and does not need
KVM.

The machine must join the cluster first. Run hamgr token create NAME --witness on a manager, and then
run the printed command here.`,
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
