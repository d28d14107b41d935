package main

import (
	"cmp"
	"net/netip"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// This file implements hamgr node set-address. A node's certificate contains its address, so the node needs a new
// certificate, which it obtains with a join token. A manager can create that token itself and redeem it at its own
// daemon. The daemon is still reachable at the old address, because it adds a lost address back for cluster traffic.

func (a *app) setAddress() *cobra.Command {
	var l member.Local
	var token string
	c := &cobra.Command{
		Use: "set-address [address]", Short: "Change this host's address in the cluster", Args: cobra.MaximumNArgs(1),
		Long: `Change this host's address in the cluster, by default to that of the interface that had the old one.
hamgr obtains a new certificate and restarts, while the guests keep running.

If all hosts were renumbered, run this on one at a time. Until then, hamgr keeps the old addresses working for its own
traffic. A host that is not a manager needs a --token for its name.`,
		Example: `  hamgr node set-address
  hamgr node set-address --token 10.0.0.1:7400/h4/3b7c.../WX5T...`,
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			if location := cfg.Place("addr"); location != "" { // where the file sets addr, as a message prefix
				return apiv1.Failure(apiv1.CodeConflict, "remove addr from the configuration file and try again",
					"%saddr overrides the address stored by the cluster", location)
			}

			addr, err := newAddress(cfg, args)
			if err != nil {
				return err
			}
			if token == "" {
				if token, err = createOwnToken(cmd.Context(), cfg); err != nil {
					return err
				}
			}

			if err := readdress(cmd.Context(), cfg, token, addr); err != nil {
				return err
			}
			text, err := exec.CommandContext(cmd.Context(), "systemctl", "restart", "hamgr").CombinedOutput()
			if err != nil {
				return apiv1.Failure(apiv1.CodeFailed, "restart hamgr to start using the new address",
					"the address of %s was changed, but hamgr could not be restarted: %s", cfg.Node, text)
			}
			return a.Printf(map[string]string{"node": cfg.Node, "addr": addr.String()},
				"%s now uses the address %s\n", cfg.Node, addr)
		},
	}

	c.Flags().StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	c.Flags().StringVar(&l.Identity, "identity", "",
		"directory with this node's certificate and key (default /var/lib/hamgr/identity)")
	c.Flags().StringVar(&token, "token", "", "token from hamgr token create (not needed on a manager)")
	return c
}

// newAddress returns the address in args, or otherwise the current address of the interface that had the old one.
func newAddress(cfg config.Config, args []string) (addr netip.Addr, err error) {
	const advice = "specify the new address, such as hamgr node set-address 10.0.0.1"
	candidates := serve.OtherAddresses(cfg)
	text := cmp.Or(strings.Join(args, ""), candidates)
	switch {
	case text == "" || text == cfg.Addr:
		return addr, apiv1.Failure(apiv1.CodeBadRequest, advice,
			"found no address other than %s on this host's interface", cfg.Addr)
	case len(args) == 0 && strings.Contains(candidates, ","):
		return addr, apiv1.Failure(apiv1.CodeBadRequest, advice, "this host has several addresses: %s", candidates)
	}

	unusable := func(cause any) error {
		return apiv1.Failure(apiv1.CodeBadRequest, advice, "%s is not a usable address of this host: %v", text, cause)
	}
	addr, err = netip.ParseAddr(text)
	if err != nil {
		return addr, unusable(err)
	}
	if addr.IsUnspecified() {
		return addr, unusable("other hosts cannot connect to a wildcard address")
	}
	if err := transport.Usable(addr); err != nil {
		return addr, unusable(err)
	}
	return addr, nil
}
