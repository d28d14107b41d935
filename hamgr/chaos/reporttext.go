package chaos

import (
	"fmt"
	"io"
	"strings"
	"time"
)

func count(n uint64, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

func span(d time.Duration) string {
	if d < 2*time.Minute {
		return fmt.Sprintf("%.0f s", d.Seconds())
	}
	return fmt.Sprintf("%.0f min", d.Minutes())
}

// line formats the result of a step as a line of progress.
func (d Done) line() string {
	text := d.Began.Local().Format(time.TimeOnly) + "  " + d.String()
	if d.Missed != "" {
		return text + ": skipped: " + d.Missed
	}
	for _, f := range d.Felt {
		text += fmt.Sprintf("; %s: outage %s", f.Guest, seconds(f.Outage))
		if f.Lost+f.Broken > 0 {
			text += fmt.Sprintf(", %s lost, %s broken", count(f.Lost, "request"), count(f.Broken, "connection"))
		}
	}
	switch {
	case d.Problem != "":
		return text + "; did not recover: " + d.Problem
	case d.Interrupted:
		return text + "; interrupted and reverted"
	}
	return text + fmt.Sprintf("; recovered after %.0f s", d.Took.Seconds())
}

// Write prints the report as text.
func (r *Report) Write(w io.Writer) {
	for _, g := range r.Guests {
		fmt.Fprintln(w, g.Text)
		fmt.Fprintf(w, "  Between faults, the longest time without a response was %s.\n", seconds(g.Usual))
		if g.Calm > 0 {
			fmt.Fprintf(w, "  The service also failed %d times between faults, "+
				"so some of the errors may be unrelated to them.\n", g.Calm)
		}
	}
	writeSkipped(w, r.Left)
	switch {
	case r.Interrupted:
		fmt.Fprintln(w, "The campaign was interrupted.")
	case r.Problem != "":
		fmt.Fprintln(w, "The campaign ended early:", r.Problem)
	}
}

func writeSkipped(w io.Writer, list []Skipped) {
	if len(list) > 0 {
		fmt.Fprintln(w, "\nSkipped as unsafe or impossible:")
	}
	for _, s := range list {
		text := s.Why
		if s.Help != "" {
			text += " (" + s.Help + ")"
		}
		fmt.Fprintf(w, "  %-60s  %s\n", s, strings.ReplaceAll(text, "\n", " "))
	}
}

// Write prints the plan as text.
func (p Plan) Write(w io.Writer, o Options) {
	if p.Unwell != "" {
		fmt.Fprintf(w, "It is not safe to inject faults now: %s\n\n", p.Unwell)
	}
	if len(p.Steps) > 0 {
		fmt.Fprintf(w, "These faults would be injected one at a time, each after the cluster has recovered, "+
			"for %s (seed %d):\n", span(o.For), o.Seed)
	} else {
		fmt.Fprintln(w, "No fault would be injected.")
	}
	for _, s := range p.Steps {
		fmt.Fprintf(w, "  %-60s  %s\n", s, s.What)
	}
	writeSkipped(w, p.Left)
	fmt.Fprintln(w, "\nWhat could go wrong:")
	for _, risk := range p.Risks {
		fmt.Fprintln(w, " ", strings.ReplaceAll(risk, "\n", " "))
	}
}
