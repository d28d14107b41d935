package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// pollWait is how long one request of --follow stays open.
	pollWait = 20 * time.Second
	// eventRow is for a list that grows: columns of fixed width.
	eventRow = "%-28s  %-12s  %-16s  %4s  %s\n"
)

func (a *App) events() *cobra.Command {
	var follow bool
	c := &cobra.Command{
		Use: "events [guest]", GroupID: "When something is wrong", Args: cobra.MaximumNArgs(1),
		Short:   "Show the cluster's event log",
		Example: "  hamgr events\n  hamgr events web1\n  hamgr events --follow\n  hamgr events -o json", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := a.Client().Events(cmd.Context(), 0, 0)
			if err != nil {
				return err
			}
			if follow {
				return a.followEvents(cmd.Context(), list, args)
			}
			list = about(list, args)
			return a.Print(list, func(w io.Writer) { eventHead(w); eventRows(w, list) })
		},
	}
	c.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events (with -o json, one object per line)")
	return c
}

func (a *App) followEvents(ctx context.Context, list []core.Event, domain []string) error {
	since := uint64(0)
	if a.format != "json" {
		eventHead(a.Out)
	}
	for {
		if err := a.streamEvents(about(list, domain)); err != nil {
			return err
		}
		if len(list) > 0 {
			since = list[len(list)-1].Index
		}
		var err error
		if list, err = a.Client().Events(ctx, since, pollWait); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// about are the events of one domain, if there is a name.
func about(list []core.Event, domain []string) []core.Event {
	return slices.DeleteFunc(slices.Clone(list), func(e core.Event) bool { return len(domain) > 0 && e.Domain != domain[0] })
}

func (a *App) streamEvents(list []core.Event) error {
	if a.format != "json" {
		eventRows(a.Out, list)
		return nil
	}
	for _, e := range list {
		if err := json.NewEncoder(a.Out).Encode(e); err != nil {
			return err
		}
	}
	return nil
}

func eventHead(w io.Writer) {
	fmt.Fprintf(w, eventRow, "TIME", "DOMAIN", "WHAT", "GEN", "WHERE AND WHY")
}

func eventRows(w io.Writer, list []core.Event) {
	for _, e := range list {
		generation := "-"
		if e.Generation > 0 {
			generation = fmt.Sprint(e.Generation)
		}
		fmt.Fprintf(w, eventRow, e.Time.Local().Format(exactly), cmp.Or(e.Domain, "-"), e.Kind, generation, describe(e))
	}
}

func describe(e core.Event) string {
	text := e.Node
	if e.Target != "" {
		text += " -> " + e.Target
	}
	if e.Kind == core.GoSolo { // nothing has moved: the node is the backup that is gone
		text = e.Target + " without " + e.Node
	}
	if text != "" && e.Cause != "" {
		text += ": "
	}
	return text + ours(strings.ReplaceAll(e.Cause, "\n", " "))
}
