package command

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *App) trace() *cobra.Command {
	var svg string
	c := &cobra.Command{
		Use: "trace <guest> [number]", GroupID: "When something is wrong", Short: "Show how long each step of a failover took", Args: cobra.RangeArgs(1, 2),
		Long: `Show a timeline of a guest's most recent failover. To see an earlier one, pass its number from the GEN column
of hamgr events.`,
		Example: "  hamgr trace web1\n  hamgr trace web1 2\n  hamgr trace web1 --svg failover.svg\n  hamgr trace web1 -o json", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			var list []apiv1.Failover
			if err := a.Client().Do(cmd.Context(), http.MethodGet, protectionPath(args[0])+"/failovers", nil, &list); err != nil {
				return err
			}
			f, err := chosen(list, args)
			if err != nil {
				return err
			}
			if svg != "" {
				if err := os.WriteFile(svg, []byte(Picture(f)), 0o644); err != nil {
					return err
				}
			}
			return a.Print(f, func(w io.Writer) { story(w, f) })
		},
	}
	c.Flags().StringVar(&svg, "svg", "", "also write the timeline to this SVG file")
	return c
}

// chosen is the last failover, or the one whose number was given.
func chosen(list []apiv1.Failover, args []string) (apiv1.Failover, error) {
	if len(list) == 0 {
		return apiv1.Failover{}, apiv1.Failure(apiv1.CodeNotFound, seeEvents, "no failover of %s is on record", args[0])
	}
	if len(args) == 1 {
		return list[len(list)-1], nil
	}
	number, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return apiv1.Failover{}, apiv1.Failure(apiv1.CodeBadRequest, "use a number from the GEN column of hamgr events",
			"invalid failover number %q", args[1])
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

// step is the time between two moments of a failover.
type step struct {
	ends        string // what had happened then
	after, took time.Duration
}

// steps are those of a failover; the first takes no time. Two hosts have seen them: if the clock of the second one is behind, its first step
// seems to take none.
func steps(f apiv1.Failover) (list []step, total time.Duration) {
	for _, m := range f.Moments {
		p := step{ends: m.What, after: max(total, m.Time.Sub(f.Moments[0].Time))}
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

func title(f apiv1.Failover) string {
	text := fmt.Sprintf("%s: %s -> %s, failover %d", f.Domain, f.From, f.To, f.Generation)
	if len(f.Moments) > 0 {
		text += ", " + f.Moments[0].Time.Local().Format(exactly)
	}
	return text
}

// reasons are what was said of it, a line each.
func reasons(f apiv1.Failover) (lines []string) {
	for _, text := range []string{f.Cause, f.Result} {
		if text != "" {
			lines = append(lines, ours(strings.ReplaceAll(text, "\n", " ")))
		}
	}
	return lines
}

// barMost is how many characters the whole failover takes.
const barMost = 40

func story(w io.Writer, f apiv1.Failover) {
	fmt.Fprintln(w, title(f))
	for _, line := range reasons(f) {
		fmt.Fprintln(w, line)
	}
	list, total := steps(f)
	fmt.Fprintf(w, "\n%9s  %9s  WHAT\n", "AFTER", "TOOK")
	for _, p := range list {
		bar := ""
		if p.took > 0 {
			begins, ends := int(barMost*(p.after-p.took)/total), int(barMost*p.after/total)
			bar = strings.Repeat(" ", begins) + strings.Repeat("#", max(1, ends-begins))
		}
		fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf("%9s  %9s  %-24s  %s", inMS(p.after), inMS(p.took), p.ends, bar), " "))
	}
}

func inMS(d time.Duration) string {
	return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
}

// Picture is the same as an SVG file.
func Picture(f apiv1.Failover) string {
	const width, left, right, row = 900, 220, 110, 28
	list, total := steps(f)
	var b strings.Builder
	line := func(x, y int, style, text string) {
		fmt.Fprintf(&b, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, style, html.EscapeString(text))
	}
	y := 28
	line(16, y, `font-weight="bold"`, title(f))
	for _, text := range reasons(f) {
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
		line(max(2, to-from)+from+6, y, `fill="#555"`, inMS(p.took))
	}
	if total > 0 {
		y += row
		line(16, y, `font-weight="bold"`, "total")
		line(left, y, `font-weight="bold"`, inMS(total))
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="14">`+"\n"+`<rect width="100%%" height="100%%" fill="#fff"/>`+"\n%s</svg>\n", width, y+20, b.String())
}
