package chaos

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Report is what came of a campaign.
type Report struct {
	Began       time.Time `json:"began"`
	Ended       time.Time `json:"ended"`
	Seed        uint64    `json:"seed"`
	Guests      []Guest   `json:"guests"`
	Failures    []Done    `json:"failures"`
	Left        []Skipped `json:"left_out"`
	Problem     string    `json:"problem,omitempty"` // why it has ended before its time
	Interrupted bool      `json:"interrupted,omitempty"`
}

// Done is a failure that was done.
type Done struct {
	Step
	Began   time.Time     `json:"began"`
	Took    time.Duration `json:"took_ns"`           // until all was well again
	Missed  string        `json:"missed,omitempty"`  // why it was not done
	Problem string        `json:"problem,omitempty"` // what was not well again in time
	Felt    []Felt        `json:"felt"`

	Interrupted bool `json:"interrupted,omitempty"` // it was undone, and nobody has waited until all was well
}

// Felt is what the clients of a guest have seen of a failure.
type Felt struct {
	Guest     string           `json:"guest"`
	Outage    time.Duration    `json:"outage_ns"` // the longest time without an answer to anybody
	Failovers []apiv1.Failover `json:"failovers,omitempty"`
	Counts
}

// Guest is what the clients of a guest have seen of them all.
type Guest struct {
	Domain string        `json:"domain"`
	Probe  string        `json:"probe"`
	Usual  time.Duration `json:"usual_ns"` // the longest time without an answer while nothing failed
	Median time.Duration `json:"median_outage_ns"`
	Worst  time.Duration `json:"worst_outage_ns"`
	Text   string        `json:"text"` // all this in a line
	Counts
}

// done are the failures that happened.
func (r *Report) done() (list []Done) {
	for _, d := range r.Failures {
		if d.Missed == "" {
			list = append(list, d)
		}
	}
	return list
}

// summary completes what is known of a guest.
func (r *Report) summary(g Guest) Guest {
	var outages []time.Duration
	for _, d := range r.done() {
		for _, f := range d.Felt {
			if f.Guest == g.Domain {
				outages = append(outages, f.Outage)
			}
		}
	}
	g.Text = fmt.Sprintf("%s: %s in %s: %s lost, %s broken", g.Domain, count(uint64(len(outages)), "failure"), span(r.Ended.Sub(r.Began)),
		count(g.Lost, "request"), count(g.Broken, "connection"))
	if len(outages) > 0 {
		slices.Sort(outages)
		g.Median, g.Worst = outages[(len(outages)-1)/2], outages[len(outages)-1]
		g.Text += fmt.Sprintf(", outage %s (median), %s (worst)", seconds(g.Median), seconds(g.Worst))
	}
	return g
}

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

// line is for people who watch.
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

// OK says that nobody has lost anything, and that all was well again in time.
func (r *Report) OK() bool {
	return r.Problem == "" && !slices.ContainsFunc(r.Guests, func(g Guest) bool { return g.Lost+g.Broken > 0 })
}

// Write says it to people.
func (r *Report) Write(w io.Writer) {
	for _, g := range r.Guests {
		fmt.Fprintln(w, g.Text)
		fmt.Fprintf(w, "  Between faults, the longest time without a response was %s.\n", seconds(g.Usual))
		if g.Calm > 0 {
			fmt.Fprintf(w, "  The service also failed %d times between faults, so some of the errors may be unrelated to them.\n", g.Calm)
		}
	}
	leftOut(w, r.Left)
	switch {
	case r.Interrupted:
		fmt.Fprintln(w, "The campaign was interrupted.")
	case r.Problem != "":
		fmt.Fprintln(w, "The campaign ended early:", r.Problem)
	}
}

// Write says to people what would be done.
func (p Plan) Write(w io.Writer, o Options) {
	if p.Unwell != "" {
		fmt.Fprintf(w, "It is not safe to inject faults now: %s\n\n", p.Unwell)
	}
	if len(p.Steps) > 0 {
		fmt.Fprintf(w, "These faults would be injected one at a time, each after the cluster has recovered, for %s (seed %d):\n", span(o.For), o.Seed)
	} else {
		fmt.Fprintln(w, "No fault would be injected.")
	}
	for _, s := range p.Steps {
		fmt.Fprintf(w, "  %-60s  %s\n", s, s.What)
	}
	leftOut(w, p.Left)
	fmt.Fprintln(w, "\nWhat could go wrong:")
	for _, risk := range p.Risks {
		fmt.Fprintln(w, " ", strings.ReplaceAll(risk, "\n", " "))
	}
}

func leftOut(w io.Writer, list []Skipped) {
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
