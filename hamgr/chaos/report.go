package chaos

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Report is the result of a campaign.
type Report struct {
	Began       time.Time `json:"began"`
	Ended       time.Time `json:"ended"`
	Seed        uint64    `json:"seed"`
	Guests      []Guest   `json:"guests"`
	Failures    []Done    `json:"failures"`
	Left        []Skipped `json:"left_out"`
	Problem     string    `json:"problem,omitempty"` // why the campaign ended early
	Interrupted bool      `json:"interrupted,omitempty"`
}

// Done is the result of one step.
type Done struct {
	Step
	Began   time.Time     `json:"began"`
	Took    time.Duration `json:"took_ns"`           // until the cluster had recovered
	Missed  string        `json:"missed,omitempty"`  // why the fault could not be injected
	Problem string        `json:"problem,omitempty"` // what did not recover in time
	Felt    []Felt        `json:"felt"`

	Interrupted bool `json:"interrupted,omitempty"` // the fault was reverted, but recovery was not awaited
}

// Felt is what the clients of a guest observed during one fault.
type Felt struct {
	Guest     string           `json:"guest"`
	Outage    time.Duration    `json:"outage_ns"` // the longest time in which no client got a response
	Failovers []apiv1.Failover `json:"failovers,omitempty"`
	Counts
}

// Guest is what the clients of a guest observed during the whole campaign.
type Guest struct {
	Domain string        `json:"domain"`
	Probe  string        `json:"probe"`
	Usual  time.Duration `json:"usual_ns"` // the longest time without a response before the first fault
	Median time.Duration `json:"median_outage_ns"`
	Worst  time.Duration `json:"worst_outage_ns"`
	Text   string        `json:"text"` // a one-line summary
	Counts
}

// done returns the steps whose fault was injected.
func (r *Report) done() []Done {
	return slices.DeleteFunc(slices.Clone(r.Failures), func(d Done) bool { return d.Missed != "" })
}

// summary adds the outage statistics and the summary line to a guest's result.
func (r *Report) summary(g Guest) Guest {
	var outages []time.Duration
	for _, d := range r.done() {
		for _, f := range d.Felt {
			if f.Guest == g.Domain {
				outages = append(outages, f.Outage)
			}
		}
	}
	g.Text = fmt.Sprintf("%s: %s in %s: %s lost, %s broken", g.Domain,
		count(uint64(len(outages)), "failure"), span(r.Ended.Sub(r.Began)),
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

// OK reports whether no request or connection was lost, and the cluster always recovered in time.
func (r *Report) OK() bool {
	return r.Problem == "" && !slices.ContainsFunc(r.Guests, func(g Guest) bool { return g.Lost+g.Broken > 0 })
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
