package main

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/identity"
)

func (a *app) revokeTokens() *cobra.Command {
	var l member.Local
	var all bool
	c := &cobra.Command{
		Use: "revoke [<token>...]", Short: "Revoke join tokens that were created on this host",
		Long: `Revoke join tokens by ID, by the node that they invite, or by the token itself. Nodes that have joined
are not affected.`,
		Example: "  hamgr token revoke 3f9c2a71b0de",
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
