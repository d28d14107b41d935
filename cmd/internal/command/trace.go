package command

import (
	"fmt"
	"html"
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
		Use: "trace <guest> [number]", GroupID: "When something is wrong",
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
				if err := os.WriteFile(svg, []byte(Picture(f)), 0o644); err != nil {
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

// timelineStep is the interval between two consecutive moments of a failover.
type timelineStep struct {
	ends        string        // the event that ends the step
	after, took time.Duration // from the start of the failover to that event, and the length of the step
}

// timeline returns the steps of a failover. The first one has no length. The moments come from the clocks of two
// hosts, so if the second host's clock is behind, its first step also appears to have no length.
func timeline(f apiv1.Failover) (list []timelineStep, total time.Duration) {
	for _, m := range f.Moments {
		p := timelineStep{ends: m.What, after: max(total, m.Time.Sub(f.Moments[0].Time))}
		p.took = p.after - total
		switch m.What {
		case apiv1.Ordered:
			p.ends = "requested"
		case apiv1.Received:
			p.ends = "command received"
		case apiv1.LastHeartbeat:
			p.ends += " from " + f.From
		case apiv1.Running:
			p.ends += " on " + f.To
		}
		list, total = append(list, p), p.after
	}
	return list, total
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
	list, total := timeline(f)
	fmt.Fprintf(w, "\n%9s  %9s  WHAT\n", "AFTER", "TOOK")
	for _, p := range list {
		bar := ""
		if p.took > 0 {
			begins, ends := int(timelineWidth*(p.after-p.took)/total), int(timelineWidth*p.after/total)
			bar = strings.Repeat(" ", begins) + strings.Repeat("#", max(1, ends-begins))
		}
		line := fmt.Sprintf("%9s  %9s  %-24s  %s", formatMS(p.after), formatMS(p.took), p.ends, bar)
		fmt.Fprintln(w, strings.TrimRight(line, " "))
	}
}

func formatMS(d time.Duration) string {
	return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
}

// Picture returns the timeline of a failover as an SVG image.
func Picture(f apiv1.Failover) string {
	const width, left, right, row = 900, 220, 110, 28
	list, total := timeline(f)
	var b strings.Builder
	line := func(x, y int, style, text string) {
		fmt.Fprintf(&b, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, style, html.EscapeString(text))
	}
	y := 28
	line(16, y, `font-weight="bold"`, failoverTitle(f))
	for _, text := range failoverReasons(f) {
		y += 20
		line(16, y, `fill="#555"`, text)
	}
	for _, p := range list {
		y += row
		line(16, y, "", p.ends)
		from, to := left, left
		if total > 0 {
			scale := float64(width-left-right) / float64(total)
			from, to = left+int(float64(p.after-p.took)*scale), left+int(float64(p.after)*scale)
		}
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="16" fill="#2f6f9f"/>`+"\n", from, y-13, max(2, to-from))
		line(max(2, to-from)+from+6, y, `fill="#555"`, formatMS(p.took))
	}
	if total > 0 {
		y += row
		line(16, y, `font-weight="bold"`, "total")
		line(left, y, `font-weight="bold"`, formatMS(total))
	}
	const frame = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="14">
<rect width="100%%" height="100%%" fill="#fff"/>
%s</svg>
`
	return fmt.Sprintf(frame, width, y+20, b.String())
}
