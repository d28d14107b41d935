package scale

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) scaleStatus() *cobra.Command {
	var watch bool
	c := &cobra.Command{
		Use: "status [group]", Short: "Show scale groups and their flows", Args: cobra.MaximumNArgs(1),
		Example: "  hamgr scale status\n  hamgr scale status fw --watch\n  hamgr scale status fw -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			return command.RepeatIf(cmd.Context(), watch, func() error {
				return a.showScale(cmd.Context(), args, watch)
			})
		},
	}
	c.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second")
	return c
}

func (a *app) showScale(ctx context.Context, args []string, watch bool) error {
	groups := []apiv1.ScaleGroup{}
	var out any = &groups // the JSON output: a list, or one object if a group is named
	var err error
	if len(args) == 1 {
		groups = make([]apiv1.ScaleGroup, 1)
		groups[0], err = a.Client().ScaleGroup(ctx, args[0])
		out = &groups[0]
	} else {
		groups, err = a.Client().ScaleGroups(ctx)
	}
	if err != nil {
		return err
	}

	a.ClearScreen(watch)
	return a.Print(out, func(w io.Writer) {
		if len(groups) == 0 {
			fmt.Fprintln(w, "No scale groups. To create one, run hamgr scale replace GUEST COPY.")
		}
		for _, g := range groups {
			showScaleGroup(w, g)
		}
	})
}
