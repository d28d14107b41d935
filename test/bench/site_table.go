package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/internal/site"
)

// baseSite is the size with which the last one is compared.
var baseSite = site.Size{Hosts: 8, Guests: 200}

// siteRow is one cost of a site.
type siteRow struct {
	name, unit string
	// maxGrowth returns how many times the cost may exceed that at baseSite, given how many times the guests do. It is
	// nil if the row has no such target.
	maxGrowth func(guests float64) float64
}

func threefold(float64) float64         { return 3 }
func withGuests(guests float64) float64 { return guests }

var (
	idleLeader         = &siteRow{"Idle leader", "% of a core", nil}
	idleManager        = &siteRow{"Another idle manager", "% of a core", nil}
	applyCPU           = &siteRow{"Applying one Raft command", "CPU ms", threefold}
	batchCPU           = &siteRow{fmt.Sprintf("Applying one in a batch of %d", siteBatch), "CPU ms", nil}
	protectCPU         = &siteRow{"`hamgr protect`", "CPU ms", threefold}
	protectTime        = &siteRow{"`hamgr protect`", "seconds", nil}
	protectChecks      = &siteRow{"`hamgr protect`", "checks by hosts", nil}
	statusCPU          = &siteRow{"`hamgr status`", "CPU ms", withGuests}
	metricsCPU         = &siteRow{"Metrics", "CPU ms", withGuests}
	planCPU            = &siteRow{"`hamgr drain --dry-run`", "CPU ms", nil}
	failureCPU         = &siteRow{"A host fails, until all are protected", "CPU ms", withGuests}
	failureTime        = &siteRow{"A host fails, until all are protected", "seconds", nil}
	failureChecks      = &siteRow{"A host fails, until all are protected", "checks by hosts", nil}
	nightlyCPU         = &siteRow{"Nightly backup, per guest", "CPU ms", nil}
	nightlyRequests    = &siteRow{"Nightly backup, per guest", "requests", nil}
	nightlyConnections = &siteRow{"Nightly backup, per guest", "connections", nil}

	siteRows = []*siteRow{
		idleLeader, idleManager, applyCPU, batchCPU, protectCPU, protectTime, protectChecks, statusCPU, metricsCPU,
		planCPU, failureCPU, failureTime, failureChecks, nightlyCPU, nightlyRequests, nightlyConnections,
	}
)

// siteCosts has the rows that were measured at one size.
type siteCosts struct {
	site.Size
	values map[*siteRow]float64
}

// siteTable has a column for each size.
type siteTable []siteCosts

// growth compares a row's last column with that of baseSite. ok is false unless both were measured.
func (t siteTable) growth(row *siteRow) (f Figure, ok bool) {
	last := t[len(t)-1]
	base := slices.IndexFunc(t, func(c siteCosts) bool { return c.Size == baseSite })
	if base < 0 || last.Size == baseSite || last.values[row] <= 0 || t[base].values[row] <= 0 {
		return f, false
	}
	f = Figure{
		Name: fmt.Sprintf("%s, %v against %v", row.name, last.Size, baseSite), Unit: "times", Samples: 1,
		Value: last.values[row] / t[base].values[row], How: "ratio of the " + row.unit,
	}
	if row.maxGrowth != nil {
		f.Target = AtMost(row.maxGrowth(float64(last.Guests) / float64(baseSite.Guests)))
	}
	return f, true
}

// targets returns the ratios that have a target, as far as they were measured.
func (t siteTable) targets() (list []Figure) {
	if last := t[len(t)-1]; last.values[idleManager] > 0 {
		list = append(list, Figure{
			Name: fmt.Sprintf("Idle leader against another manager, %v", last.Size), Unit: "times", Samples: 1,
			Value: last.values[idleLeader] / last.values[idleManager], Target: AtMost(2), How: "ratio of the CPU times",
		})
	}
	for _, row := range siteRows {
		if f, ok := t.growth(row); ok && f.Target != nil {
			list = append(list, f)
		}
	}
	return list
}

// figures returns the targets, and each cell as a detail.
func (t siteTable) figures() []Figure {
	list := t.targets()
	for _, row := range siteRows {
		for _, c := range t {
			if value, ok := c.values[row]; ok {
				list = append(list, Figure{
					Name: fmt.Sprintf("%s, %v", row.name, c.Size), Value: value, Unit: row.unit, Samples: 1, Detail: true,
					How: "real nodes and commands with fake agents; CPU times are the leader's, beyond its idle use",
				})
			}
		}
	}
	return list
}

// markdown returns the table of docs/benchmarks.md, and one with the targets.
func (t siteTable) markdown() string {
	var b strings.Builder
	b.WriteString("| Hosts/guests | Unit |")
	for _, c := range t {
		fmt.Fprintf(&b, " %v |", c.Size)
	}
	fmt.Fprintf(&b, " Growth from %v |\n|%s\n", baseSite, strings.Repeat("---|", len(t)+3))
	for _, row := range siteRows {
		fmt.Fprintf(&b, "| %s | %s |", row.name, row.unit)
		for _, c := range t {
			if value, ok := c.values[row]; ok {
				b.WriteString(" " + number(value))
			}
			b.WriteString(" |")
		}
		if f, ok := t.growth(row); ok {
			b.WriteString(" " + number(f.Value) + "×")
		}
		b.WriteString(" |\n")
	}

	b.WriteString("\n| CPU time | Ratio | Target | Verdict |\n|---|---|---|---|\n")
	for _, f := range t.targets() {
		verdict := "missed"
		if f.Target.met(f.Value) {
			verdict = "met"
		}
		fmt.Fprintf(&b, "| %s | %s | %v | %s |\n", f.Name, number(f.Value), f.Target, verdict)
	}
	return b.String()
}
