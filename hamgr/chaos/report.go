package chaos

import (
	"fmt"
	"slices"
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

// OK reports whether no request or connection was lost, and the cluster always recovered in time.
func (r *Report) OK() bool {
	return r.Problem == "" && !slices.ContainsFunc(r.Guests, func(g Guest) bool { return g.Lost+g.Broken > 0 })
}

// Worst returns the longest outage of any guest.
func (r *Report) Worst() (worst time.Duration) {
	for _, g := range r.Guests {
		worst = max(worst, g.Worst)
	}
	return worst
}

// Happened reports whether any fault was injected.
func (r *Report) Happened() bool { return len(r.done()) > 0 }

// Slowest returns the longest outage that involved a failover, or 0 if there was none. The page expands that failover.
func (r *Report) Slowest() (slowest time.Duration) {
	for _, d := range r.Failures {
		for _, f := range d.Felt {
			if len(f.Failovers) > 0 {
				slowest = max(slowest, f.Outage)
			}
		}
	}
	return slowest
}
