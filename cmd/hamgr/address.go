package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

// setAddress is a part of hamgr node.
func (a *app) setAddress() *cobra.Command {
	var l member.Local
	var token string
	c := &cobra.Command{
		Use: "set-address [address]", Short: "Change this host's address in the cluster", Args: cobra.MaximumNArgs(1),
		Long: `Change this host's address in the cluster, after it was renumbered or moved to another network. hamgr obtains
a new certificate and restarts. The guests keep running.

If you omit the address, hamgr uses the current address of the interface that had the old one.

If all hosts were renumbered, run the command on one host at a time. Until then, hamgr keeps the old addresses working
for its own traffic.

A host that is not a manager needs --token. To get a token, run hamgr token create with this host's name on a manager.`,
		Example: "  hamgr node set-address\n  hamgr node set-address 192.168.7.1\n  hamgr node set-address --token 10.0.0.1:7400/h4/3b7c.../WX5T...",
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			if at := cfg.Place("addr"); at != "" {
				return apiv1.Failure(apiv1.CodeConflict, "remove addr from the configuration file and try again",
					"%saddr overrides the address stored by the cluster", at)
			}
			old := cfg.Addr
			others := serve.OtherAddresses(cfg)
			switch cfg.Addr = cmp.Or(strings.Join(args, ""), others); {
			case cfg.Addr == "" || cfg.Addr == old:
				return apiv1.Failure(apiv1.CodeBadRequest, specifyAddress,
					"found no address other than %s on this host's interface", old)
			case len(args) == 0 && strings.Contains(others, ","):
				return apiv1.Failure(apiv1.CodeBadRequest, specifyAddress, "this host has several addresses: %s", others)
			}
			addr, err := netip.ParseAddr(cfg.Addr)
			if err == nil {
				err = transport.Usable(addr)
			}
			if err != nil || addr.IsUnspecified() {
				return apiv1.Failure(apiv1.CodeBadRequest, specifyAddress, "%s is not a usable address of this host: %v", cfg.Addr, err)
			}
			if token == "" {
				if err := awaitKept(cmd.Context(), old); err != nil {
					return apiv1.Failure(apiv1.CodeUnreachable, elsewhere(cfg.Node),
						"the local daemon is not running or could not keep the old address %s: %v", old, err)
				}
				t, err := identity.Invite(cfg.Identity, net.JoinHostPort(old, fmt.Sprint(cfg.Port)), cfg.Node, time.Minute)
				if err != nil {
					return apiv1.Failure(apiv1.CodeRefused, elsewhere(cfg.Node), "%v", err)
				}
				token = t.String()
			}
			t, err := identity.ParseToken(token)
			if err == nil && t.Node != cfg.Node {
				err = fmt.Errorf("the token is for %s, but this host is %s", t.Node, cfg.Node)
			}
			if err != nil {
				return apiv1.Failure(apiv1.CodeBadRequest, "", "%v", err)
			}
			if t.ID, err = config.NodeID(cfg.DataDir); err != nil {
				return err
			}
			err = identity.Join(cmd.Context(), cfg.Identity, t, addr, transport.DialPlain, func(addr netip.Addr, text []byte) error {
				var known config.Known
				if err := json.Unmarshal(text, &known); err != nil {
					return err
				}
				return config.Readdress(cfg.Identity, known, addr.String())
			})
			if err != nil {
				return apiv1.Failure(apiv1.CodeUnreachable, elsewhere(cfg.Node), "%v", err)
			}
			if text, err := exec.CommandContext(cmd.Context(), "systemctl", "restart", "hamgr").CombinedOutput(); err != nil {
				return apiv1.Failure(apiv1.CodeFailed, "restart hamgr to start using the new address",
					"the address of %s was changed, but hamgr could not be restarted: %s", cfg.Node, text)
			}
			return a.Print(map[string]string{"node": cfg.Node, "addr": addr.String()}, func(w io.Writer) {
				fmt.Fprintf(w, "%s now uses the address %s\n", cfg.Node, addr)
			})
		},
	}
	c.Flags().StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	c.Flags().StringVar(&l.Identity, "identity", "",
		"directory with this node's certificate and key (default /var/lib/hamgr/identity)")
	c.Flags().StringVar(&token, "token", "", "token from hamgr token create (not needed on a manager)")
	return c
}

const specifyAddress = "specify the new address, such as hamgr node set-address 10.0.0.1"

// elsewhere is what helps a host that cannot invite itself.
func elsewhere(node string) string {
	return "run hamgr token create " + node + " on another manager, and pass the token with --token"
}

// keptLimit is for how long this host's hamgr may take to keep an address that the host has lost a moment ago.
const keptLimit = 20 * time.Second

// awaitKept returns when this host has its old address, at which its own hamgr answers.
func awaitKept(ctx context.Context, old string) error {
	addr, err := netip.ParseAddr(old)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, keptLimit)
	defer cancel()
	for {
		if err = transport.Usable(addr); err == nil || wait.For(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
}
