package main

import (
	"cmp"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
)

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

// dateLayout shows when a token or a certificate expires.
const dateLayout = "2006-01-02 15:04"
