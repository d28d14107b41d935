package command

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

func (a *App) trace() *cobra.Command {
	var svg string
	c := &cobra.Command{
		Use:   "trace <guest> [number]",
		Short: "Show how long each step of a failover took", Args: cobra.RangeArgs(1, 2),
		Long: `Show a timeline of a guest's most recent failover. To see an earlier one, pass its number from the GEN
column of hamgr events.`,
		Example: `  hamgr trace web1
  hamgr trace web1 2
  hamgr trace web1 --svg failover.svg
  hamgr trace web1 -o json`,
		ValidArgsFunction: a.completeOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			path := protectionPath(args[0]) + "/failovers"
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
		return apiv1.Failover{}, apiv1.Failure(apiv1.CodeNotFound, seeEvents,
			"no failover of %s is on record", args[0])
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

// timelineStep is the interval between two consecutive moments of a failover. A moment is an event with its time.
type timelineStep struct {
	event     string        // the event that ends the step
	end, took time.Duration // from the start of the failover to that event, and the length of the step
}

// timeline returns the steps of a failover and its total length. The first step marks the start, and has no length. The
// times come from the clocks of two hosts. If one seems to go backwards, that step is also given no length.
func timeline(f apiv1.Failover) (steps []timelineStep, total time.Duration) {
	for _, m := range f.Moments {
		step := timelineStep{event: m.What, end: max(total, m.Time.Sub(f.Moments[0].Time))}
		step.took = step.end - total
		switch m.What {
		case apiv1.Ordered:
			step.event = "requested"
		case apiv1.Received:
			step.event = "command received"
		case apiv1.LastHeartbeat:
			step.event += " from " + f.From
		case apiv1.Running:
			step.event += " on " + f.To
		}
		steps, total = append(steps, step), step.end
	}
	return steps, total
}

func failoverTitle(f apiv1.Failover) string {
	text := fmt.Sprintf("%s: %s -> %s, failover %d", f.Domain, f.From, f.To, f.Generation)
	if len(f.Moments) > 0 {
		text += ", " + f.Moments[0].Time.Local().Format(preciseTimeLayout)
	}
	return text
}

// failoverReasons returns the cause and the result of a failover, one line each.
func failoverReasons(f apiv1.Failover) (lines []string) {
	for _, text := range []string{f.Cause, f.Result} {
		if text != "" {
			lines = append(lines, localizeTimes(strings.ReplaceAll(text, "\n", " ")))
		}
	}
	return lines
}

// timelineWidth is the length, in characters, of the bar for the whole failover.
const timelineWidth = 40

func showTimeline(w io.Writer, f apiv1.Failover) {
	fmt.Fprintln(w, failoverTitle(f))
	for _, line := range failoverReasons(f) {
		fmt.Fprintln(w, line)
	}
	steps, total := timeline(f)
	fmt.Fprintf(w, "\n%9s  %9s  WHAT\n", "AFTER", "TOOK")
	for _, step := range steps {
		bar := ""
		if step.took > 0 {
			begins, ends := int(timelineWidth*(step.end-step.took)/total), int(timelineWidth*step.end/total)
			bar = strings.Repeat(" ", begins) + strings.Repeat("#", max(1, ends-begins))
		}
		line := fmt.Sprintf("%9s  %9s  %-24s  %s", formatMS(step.end), formatMS(step.took), step.event, bar)
		fmt.Fprintln(w, strings.TrimRight(line, " "))
	}
}

func formatMS(d time.Duration) string {
	return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
}
