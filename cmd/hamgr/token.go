package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

const (
	// defaultTokenTTL is the default of hamgr token create --ttl, and maxTokenTTL is its limit.
	defaultTokenTTL = time.Hour
	maxTokenTTL     = 365 * 24 * time.Hour
	// dateLayout shows when a token or a certificate expires.
	dateLayout = "2006-01-02 15:04"
)

func (a *app) token() *cobra.Command {
	return command.Group(&cobra.Command{
		Use: "token", Short: "Manage the tokens with which nodes join the cluster",
		Long: `Manage join tokens. A host that joins has full control of the cluster, so treat a token like a root
password.

Each manager stores the tokens that were created on it. They become invalid when the host stops being a manager.`,
	}, a.createToken(), a.listTokens(), a.revokeTokens())
}

func (a *app) createToken() *cobra.Command {
	var l member.Local
	var ttl time.Duration
	var hosts int
	var witness bool
	c := &cobra.Command{
		Use: "create [<node>]", Short: "Create a join token for one node, or for several hosts",
		Example: "  hamgr token create h2\n  hamgr token create w1 --witness\n  hamgr token create --hosts 5 --ttl 24h",
		Args: func(cmd *cobra.Command, args []string) error {
			if (hosts != 0) == (len(args) > 0) { // both or neither
				return errors.New("name one host, or pass their number with --hosts")
			}
			if witness && hosts != 0 {
				return errors.New("--witness needs the name of a node, and cannot be combined with --hosts")
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			if err := checkHosts(hosts); err != nil {
				return err
			}
			if ttl <= 0 || ttl > maxTokenTTL {
				return apiv1.Failure(apiv1.CodeBadRequest, "use a short time, such as --ttl 1h",
					"invalid --ttl %v: must be positive and at most %v (one year)", ttl, maxTokenTTL)
			}

			var t identity.Token
			// New nodes join at this host's address and port, which is also where it receives heartbeats.
			joinAddr, invitee := cfg.HeartbeatAddr(cfg.Addr), fmt.Sprint(hosts, " hosts")
			if hosts > 0 {
				t, err = identity.InviteSeveral(cfg.Identity, joinAddr, hosts, ttl)
			} else {
				invitee = args[0]
				if err := config.CheckName(invitee); err != nil {
					return apiv1.Failure(apiv1.CodeBadRequest, "", "%v", err)
				}
				invite := identity.Invite
				if witness {
					invite = identity.InviteWitness
				}
				t, err = invite(cfg.Identity, joinAddr, invitee, ttl)
			}
			if err != nil {
				return noAuthority(cfg, err)
			}
			result := map[string]string{"id": t.PublicID(), "node": t.Node, "token": t.String()}
			return a.Printf(result, "Run this on %s within %v:\n  hamgr join %s\n", invitee, ttl, t)
		},
	}

	l.Add(c)
	c.Flags().IntVar(&hosts, "hosts", 0, "create one token for this many hosts, each of which joins under its own name")
	c.Flags().BoolVar(&witness, "witness", false, "only allow joining as a witness")
	c.Flags().DurationVar(&ttl, "ttl", defaultTokenTTL, "how long the token is valid")
	command.AliasFlag(c, "lasts", "ttl")
	return c
}

// loadTokens returns the configuration and the valid tokens of a host that has the CA key.
func loadTokens(l *member.Local) (config.Config, []identity.TokenInfo, error) {
	cfg, err := l.Configuration()
	if err != nil {
		return cfg, nil, err
	}
	if _, err := identity.LoadAuthority(cfg.Identity); err != nil {
		return cfg, nil, noAuthority(cfg, err)
	}
	tokens, err := identity.Tokens(cfg.Identity)
	return cfg, tokens, err
}

func (a *app) listTokens() *cobra.Command {
	var l member.Local
	c := &cobra.Command{
		Use: "list", Short: "List the valid join tokens that were created on this host", Args: cobra.NoArgs,
		Example: "  hamgr token list",
		RunE: func(*cobra.Command, []string) error {
			_, tokens, err := loadTokens(&l)
			if err != nil {
				return err
			}
			return a.Print(tokens, func(w io.Writer) {
				var rows [][]string
				for _, t := range tokens {
					role := "host"
					if t.Witness {
						role = "witness"
					}
					node, expires := cmp.Or(t.Node, "(any)"), t.Expires.Local().Format(dateLayout)
					rows = append(rows, []string{t.ID, node, role, strconv.Itoa(t.Remaining), expires})
				}
				command.Table(w, "ID\tNODE\tROLE\tUSES LEFT\tEXPIRES", rows)
			})
		},
	}

	l.Add(c)
	return c
}

func (a *app) revokeTokens() *cobra.Command {
	var l member.Local
	var all bool
	c := &cobra.Command{
		Use: "revoke [<token>...]", Short: "Revoke join tokens that were created on this host",
		Long: `Revoke join tokens. Name each one by its ID from hamgr token list, by the node that it invites, or by the
token itself. Nodes that have already joined are not affected.`,
		Example: "  hamgr token revoke 3f9c2a71b0de\n  hamgr token revoke h4\n  hamgr token revoke --all",
		Args: func(_ *cobra.Command, args []string) error {
			if all == (len(args) > 0) { // both or neither
				return errors.New("name the tokens to revoke, or pass --all")
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			cfg, tokens, err := loadTokens(&l)
			if err != nil {
				return err
			}
			ids, err := selectTokens(tokens, args)
			if err == nil {
				err = identity.RevokeTokens(cfg.Identity, ids...)
			}
			if errors.Is(err, identity.ErrUnknownToken) {
				return apiv1.Failure(apiv1.CodeNotFound, "run hamgr token list on the manager that created it",
					"%v", err)
			}
			if err != nil {
				return err
			}

			return a.Print(map[string][]string{"revoked": ids}, func(w io.Writer) {
				for _, id := range ids {
					fmt.Fprintf(w, "Revoked token %s.\n", id)
				}
				if len(ids) == 0 {
					fmt.Fprintln(w, "This host has no valid tokens.")
				}
			})
		},
	}

	l.Add(c)
	c.Flags().BoolVarP(&all, "all", "a", false, "revoke all tokens of this host")
	return c
}

// selectTokens returns the IDs of the tokens that names refer to, or of all tokens if there are no names.
func selectTokens(tokens []identity.TokenInfo, names []string) ([]string, error) {
	selected := map[string]bool{}
	for _, name := range names {
		if t, err := identity.ParseToken(name); err == nil {
			name = t.PublicID()
		}
		named := func(t identity.TokenInfo) bool { return t.ID == name || t.Node == name }
		if name == "" || !slices.ContainsFunc(tokens, named) { // it may be a mistyped token, so only its start is shown
			return nil, fmt.Errorf("%w: %.16q", identity.ErrUnknownToken, name)
		}
		selected[name] = true
	}
	ids := []string{}
	for _, t := range tokens {
		if len(names) == 0 || selected[t.ID] || selected[t.Node] {
			ids = append(ids, t.ID)
		}
	}
	return ids, nil
}
