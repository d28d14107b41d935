// Package member has the commands with which a machine becomes a node of a cluster, host or witness, and runs as a witness.
package member

import (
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
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/logs"
)

// Local are the flags of commands that work on this machine's files.
type Local struct {
	Path     string
	Node     string // of a flag that not all of them have
	Addr     string
	Identity string
	DataDir  string // as Node
	noStart  bool
}

// Add gives a command the flags.
func (l *Local) Add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	f.StringVar(&l.Addr, "addr", "", "IP address of this node, at which the other nodes reach it (default: the configuration's)")
	f.StringVar(&l.Identity, "identity", "", "directory of the certificate and key of this node (default /var/lib/hamgr/identity)")
}

// Configuration is the file's with the flags over it.
func (l *Local) Configuration() (config.Config, error) {
	cfg, err := config.Load(l.Path, l.Identity)
	cfg.Node = cmp.Or(l.Node, cfg.Node)
	cfg.Addr = cmp.Or(l.Addr, cfg.Addr)
	cfg.DataDir = cmp.Or(l.DataDir, cfg.DataDir)
	return cfg, err
}

// Address is where the other nodes reach this one, from now on: it must be an address of this host, and last. Without one in the configuration it is chosen, for a
// host that joins by the way to the node at host:port. It is an address and no name, as a name server can be down during a failover.
func Address(ctx context.Context, cfg config.Config, node string) (addr netip.Addr, err error) {
	switch {
	case cfg.Addr == "" && node == "":
		addr, err = netcheck.OnlyAddress()
	case cfg.Addr == "":
		addr, err = netcheck.AddressTo(ctx, node)
	default:
		if addr, err = netip.ParseAddr(cfg.Addr); err != nil || addr.IsUnspecified() || addr.IsMulticast() {
			return addr, client.Failure(client.CodeBadRequest, "give --addr, such as --addr 10.0.0.1", "%q is not the IP address of a host", cfg.Addr)
		}
		err = netcheck.CheckAddress(addr)
	}
	if err != nil {
		return addr, client.Failure(client.CodeBadRequest, "give --addr with an address of this host that other hosts reach, and that it keeps", "%v", err)
	}
	return addr, nil
}

// IsNew refuses a machine that is a node, or was one.
func IsNew(cfg config.Config) error {
	if identity.Exists(cfg.Identity) {
		return client.Failure(client.CodeConflict, "to make it one of another, stop hamgr, and remove "+cfg.Identity+" and "+serve.RaftDir(cfg.DataDir), "this host is a node of a cluster already")
	}
	if _, err := os.Stat(serve.RaftDir(cfg.DataDir)); err == nil {
		return client.Failure(client.CodeConflict, "remove "+serve.RaftDir(cfg.DataDir)+"; what it protected can be restored after hamgr state save --data "+cfg.DataDir+" FILE", "this host has the log of an earlier cluster")
	}
	return nil
}

// Join is the command of a machine with a token. onlyWitness: the program cannot be a host.
func Join(a *command.App, onlyWitness bool) *cobra.Command {
	var l Local
	witness, example := onlyWitness, "  hamgr join 10.0.0.1:7400/h2/3b7c.../WX5T..."
	c := &cobra.Command{
		Use: "join <token>", GroupID: "Hosts", Short: "Make this host a node of a cluster", Args: cobra.ExactArgs(1),
		Long: `Makes this host a node of the cluster that has made the token (hamgr cluster init, hamgr token create), and starts the service.

A witness is a machine without guests: the third vote (tie-breaker) of a cluster of two hosts.`,
		Example: example,
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			token, err := identity.ParseToken(args[0])
			if err != nil {
				return client.Failure(client.CodeBadRequest, "", "%v", err)
			}
			if token.Node == identity.AnyName {
				token.Node = cfg.Node
				if err := config.CheckName(token.Node); err != nil {
					return client.Failure(client.CodeBadRequest, "give --node, such as --node h2", "%v", err)
				}
			} else if l.Node != "" && l.Node != token.Node {
				return client.Failure(client.CodeBadRequest, "leave --node out", "the token is for %s, and not for %s", token.Node, l.Node)
			}
			if host, _, _ := strings.Cut(cfg.Node, "."); host != token.Node && !witness {
				if err := command.Confirm(cmd, "The token is for %s, and this host is called %s.", token.Node, cfg.Node); err != nil {
					return err
				}
			}
			known, err := join(cmd.Context(), cfg, token, witness)
			if err != nil {
				return err
			}
			said := fmt.Sprintf("This host is now node %s of cluster %s.\n", known.Node, known.Cluster)
			s, todo := l.Start(cmd.Context(), cfg)
			if witness {
				said = fmt.Sprintf("This machine is now witness %s of cluster %s.\n", known.Node, known.Cluster)
			}
			switch {
			case todo == "":
				said += nextStep(s) + "\n"
			case witness:
				said += "  start it:  " + todo + ", or without systemd: hamgr witness\n"
			default:
				said += "  start it:  " + todo + "\n"
			}
			return a.Print(map[string]string{"node": known.Node, "cluster": known.Cluster}, func(w io.Writer) { fmt.Fprint(w, said) })
		},
	}
	l.Add(c)
	l.AddStart(c)
	c.Flags().StringVar(&l.Node, "node", "", "name of this node, with a token for several hosts (default: the host's)")
	if !onlyWitness {
		c.Flags().BoolVar(&witness, "witness", false, "join as a witness: a vote without guests")
	}
	return command.Confirmed(c)
}

func join(ctx context.Context, cfg config.Config, token identity.Token, witness bool) (known config.Known, err error) {
	if err := IsNew(cfg); err != nil {
		return known, err
	}
	addr, err := Address(ctx, cfg, token.Host)
	if err != nil {
		return known, err
	}
	err = identity.MakeDir(cfg.Identity)
	if err == nil {
		err = unix.Access(cfg.Identity, unix.W_OK)
	}
	if err != nil { // the token is good once: it is not spent on this
		return known, client.Failure(client.CodeRefused, "run it as root", "%s cannot be written: %v", cfg.Identity, err)
	}
	err = identity.Join(ctx, cfg.Identity, token, addr, transport.DialPlain, func(addr netip.Addr, text []byte) error {
		if err := json.Unmarshal(text, &known); err != nil {
			return err
		}
		known.Node, known.Addr, known.Witness = token.Node, addr.String(), witness
		return config.WriteKnown(cfg.Identity, known)
	})
	if errors.Is(err, identity.ErrRefused) {
		return known, client.Failure(client.CodeRefused, "hamgr token create, on a host of the cluster, makes another one", "%v", err)
	}
	if err != nil {
		return known, client.Failure(client.CodeUnreachable, "does hamgr run there, and is its port open?", "%v", err)
	}
	return known, nil
}

// LogLevelUsage describes the --log-level flag.
const LogLevelUsage = "least severe level to log: debug, info, warn or error (default info)"

// Witness is the command that a witness runs.
func Witness(a *command.App) *cobra.Command {
	var l Local
	var level string
	c := &cobra.Command{
		Use: "witness", GroupID: "Hosts", Short: "Run this node as a witness, which has no guests", Args: cobra.NoArgs,
		Long: `Run this node as a witness: the third vote (tie-breaker) of a cluster of two hosts. Without it, no guest survives the death of its host
there. A witness never gets a guest or a replica, and needs no KVM.

The machine has to join the cluster first: run hamgr token create on a host, and here what that prints.`,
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
			return config.Run(cmd.Context(), l.Path, cmp.Or(l.DataDir, config.Default().DataDir), load, func(cfg config.Config) error {
				logs.RedirectGlobals(serve.Log(cfg))
				return serve.Run(cmd.Context(), cfg, a.Version(), serve.Witness{})
			})
		},
	}
	l.Add(c)
	c.Flags().StringVar(&level, "log-level", "", LogLevelUsage)
	c.Flags().StringVar(&l.DataDir, "data", "", "directory for the log of the cluster (default /var/lib/hamgr)")
	return c
}
