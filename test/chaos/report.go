package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"text/tabwriter"

	"github.com/hamgr/hamgr/test/commit"
)

// report is report.json. Times in milliseconds.
type report struct {
	Runs       int               `json:"runs"` // done and judged
	Seed       uint64            `json:"seed"`
	Hosts      string            `json:"hosts"`
	Nodes      int               `json:"nodes"`
	Guests     int               `json:"guests"`
	CPUs       int               `json:"cpus"`
	Violations int               `json:"violations"`
	Unserved   int               `json:"unserved"`
	Lost       int               `json:"lost"`                 // runs: primary and backup of a guest failed together
	Unjudged   int               `json:"unjudged"`             // runs of which not everything could be checked
	NoVerdict  int               `json:"no_verdict,omitempty"` // runs of which nothing could
	Failovers  int               `json:"failovers"`
	MustMove   int               `json:"must_move"` // runs in which a guest had to leave a failed part
	Requests   int               `json:"requests"`
	Compared   uint64            `json:"compared_bytes"` // between guests' disks and their replicas
	Faults     map[string]*tally `json:"faults"`
	OutageMS   commit.Quantiles  `json:"outage_ms"`
	RecoveryMS commit.Quantiles  `json:"recovery_ms"`
	Failed     []verdict         `json:"failed"`  // each with its evidence
	Notable    []verdict         `json:"notable"` // lost, or not wholly judged
	Starved    []verdict         `json:"starved"` // attempts that do not count

	Twins []twinReport `json:"twins,omitempty"` // for each run and guest

	outages, recoveries []float64
}

// tally is what became of all faults of a name: those that were done, and could not be.
type tally struct {
	Done     int              `json:"done"`
	Missed   int              `json:"missed,omitempty"`
	Why      string           `json:"missed_why,omitempty"` // the reason for the last miss
	OutageMS commit.Quantiles `json:"outage_ms"`            // of the step's guest, in runs with no other fault

	outages []float64
}

func newReport(o options, kind string, nodes int) *report {
	return &report{Seed: o.seed, Hosts: kind, Nodes: nodes, Guests: len(o.guests()), CPUs: runtime.NumCPU(), Faults: map[string]*tally{}, Failed: []verdict{}, Notable: []verdict{}, Starved: []verdict{}}
}

func (r *report) add(v verdict) {
	r.Runs++
	if slices.ContainsFunc(v.Departures, func(d departure) bool { return d.Role == primary }) {
		r.MustMove++
	}
	outages := map[string]float64{}
	for _, f := range v.Guests {
		r.Violations += f.Count
		r.Failovers += f.Moved
		r.Compared += f.Compared
		r.Requests += f.Requests
		outages[f.Guest] = f.OutageMS
		if f.Twin != nil {
			r.Twins = append(r.Twins, *f.Twin)
		}
	}
	for _, d := range v.Faults {
		t := r.Faults[d.Fault]
		if t == nil {
			t = &tally{}
			r.Faults[d.Fault] = t
		}
		if d.Missed != "" {
			t.Missed++
			t.Why = d.Missed
			continue
		}
		t.Done++
		if len(v.Faults) == 1 && !v.over() {
			t.outages = append(t.outages, outages[d.Guest])
			t.OutageMS = commit.QuantilesOf(t.outages)
		}
	}
	switch {
	case v.bad():
		r.Failed = append(r.Failed, v)
		if v.any(func(f *fate) bool { return f.Unserved != "" }) {
			r.Unserved++
		}
	case v.lost():
		r.Lost++
		r.Notable = append(r.Notable, v)
	default:
		r.outages, r.recoveries = append(r.outages, v.outage()), append(r.recoveries, v.recovery())
		r.OutageMS, r.RecoveryMS = commit.QuantilesOf(r.outages), commit.QuantilesOf(r.recoveries)
	}
	if v.unjudged() {
		r.Unjudged++
		r.Notable = append(r.Notable, v)
	}
}

// err is nil when every promise was checked and kept.
func (r *report) err() error {
	switch {
	case r.Violations > 0 || r.Unserved > 0:
		return fmt.Errorf("%d violations, %d runs after which the guest was not served", r.Violations, r.Unserved)
	case len(r.Failed)+r.NoVerdict > 0:
		return fmt.Errorf("%d of %d runs could not be judged; %d attempts were starved of CPU time",
			len(r.Failed)+r.NoVerdict, r.Runs+r.NoVerdict, len(r.Starved))
	case r.Runs == 0:
		return errors.New("no run was judged")
	}
	return nil
}

func (r *report) write(dir string) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "report.json"), append(data, '\n'), 0o644)
}

// table is the report for people.
func (r *report) table(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintf(t, "FAULT\tDONE\tNOT DONE\tNO ANSWER, MEDIAN\tLONGEST\n")
	for _, name := range slices.Sorted(maps.Keys(r.Faults)) {
		f := r.Faults[name]
		fmt.Fprintf(t, "%s\t%d\t%d\t%.0f ms\t%.0f ms\n", name, f.Done, f.Missed, f.OutageMS.P50, f.OutageMS.Max)
	}
	fmt.Fprintf(t, "\n%d runs with %d guests on %d %s hosts, seed %d: %d violations, %d unserved, %d lost with both copies, %d not wholly judged\n",
		r.Runs, r.Guests, r.Nodes, r.Hosts, r.Seed, r.Violations, r.Unserved, r.Lost, r.Unjudged)
	fmt.Fprintf(t, "no answer for %.0f ms in the median, %.0f ms p99; %d failovers, %d requests\n", r.OutageMS.P50, r.OutageMS.P99, r.Failovers, r.Requests)
	fmt.Fprintf(t, "%d runs required a guest to leave a failed part\n", r.MustMove)
	fmt.Fprintf(t, "%d comparisons with an unprotected twin\n", len(r.Twins))
	fmt.Fprintf(t, "%d attempts were starved of CPU time, and do not count\n", len(r.Starved))
}
