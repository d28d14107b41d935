package status

import (
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

func (a *app) trace() *cobra.Command {
	var svg string
	c := &cobra.Command{
		Use:   "trace <guest> [number]",
		Short: "Show how long each step of a failover took", Args: cobra.RangeArgs(1, 2),
		Long: `Show a timeline of a guest's most recent failover. To see an earlier one, pass its number from the GEN
column of hamgr events.`,
		Example: `  hamgr trace web1
  hamgr trace web1 2`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			path := command.ProtectionPath(args[0]) + "/failovers"
			list, err := client.Get[[]apiv1.Failover](cmd.Context(), a.Client(), path)
			if err != nil {
				return err
			}
			f, err := selectFailover(list, args)
			if err != nil {
				return err
			}
			if svg != "" {
				if err := os.WriteFile(svg, []byte(TimelineSVG(f)), 0o644); err != nil {
					return err
				}
			}
			return a.Print(f, func(w io.Writer) { showTimeline(w, f) })
		},
	}

	c.Flags().StringVar(&svg, "svg", "", "also write the timeline to this SVG file")
	return c
}

// selectFailover returns the failover whose number is in args[1], or the most recent one.
func selectFailover(list []apiv1.Failover, args []string) (apiv1.Failover, error) {
	if len(list) == 0 {
		return apiv1.Failover{}, apiv1.Failure(apiv1.CodeNotFound, command.SeeEvents,
			"no failover of %s is on record", args[0]).WithDetail(apiv1.DetailNoFailover).About(args[0])
	}
	if len(args) == 1 {
		return list[len(list)-1], nil
	}
	number, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return apiv1.Failover{}, apiv1.Failure(apiv1.CodeBadRequest,
			"use a number from the GEN column of hamgr events", "invalid failover number %q", args[1])
	}
	var known []string
	for _, f := range list {
		if f.Generation == number {
			return f, nil
		}
		known = append(known, strconv.FormatUint(f.Generation, 10))
	}
	return apiv1.Failover{}, apiv1.Failure(apiv1.CodeNotFound, "recorded failovers: "+strings.Join(known, ", "),
		"%s has no failover %d", args[0], number)
}
