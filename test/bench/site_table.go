package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/internal/site"
)

// baseSite is the size with which the last one is compared.
var baseSite = site.Size{Hosts: 8, Guests: 200}

// siteRow is one cost of a site.
type siteRow struct {
	name, unit string
	limit      float64 // at every size; 0 if there is none
	linear     bool    // It must grow no faster than the number of guests.
}

var (
	idleLeader  = &siteRow{name: "Idle leader", unit: "% of a core"}
	idleManager = &siteRow{name: "Another idle manager", unit: "% of a core"}
	// A failover needs three commands in a row, so this limit adds 0.15 s to an outage.
	applyCPU           = &siteRow{name: "Applying one Raft command", unit: "CPU ms", limit: 50}
	batchCPU           = &siteRow{name: fmt.Sprintf("Applying one in a batch of %d", siteBatch), unit: "CPU ms"}
	protectCPU         = &siteRow{name: "`hamgr protect`", unit: "CPU ms"}
	protectTime        = &siteRow{name: "`hamgr protect`", unit: "seconds", limit: 2}
	protectChecks      = &siteRow{name: "`hamgr protect`", unit: "checks by hosts"}
	statusCPU          = &siteRow{name: "`hamgr status`", unit: "CPU ms", linear: true}
	metricsCPU         = &siteRow{name: "Metrics", unit: "CPU ms", linear: true}
	planCPU            = &siteRow{name: "`hamgr drain --dry-run`", unit: "CPU ms"}
	detectionTime      = &siteRow{name: "A host fails, until it is detected", unit: "seconds"}
	firstDecision      = &siteRow{name: "A host fails, until the first decision", unit: "seconds"}
	lastDecision       = &siteRow{name: "A host fails, until the last decision", unit: "seconds"}
	decisionDelay      = &siteRow{name: "Slowest decision after the detection, without `reboot_delay`", unit: "seconds", limit: 1}
	failureCPU         = &siteRow{name: "A host fails, until all are protected", unit: "CPU ms", linear: true}
	failureTime        = &siteRow{name: "A host fails, until all are protected", unit: "seconds"}
	failureChecks      = &siteRow{name: "A host fails, until all are protected", unit: "checks by hosts"}
	shutdownTime       = &siteRow{name: "All hosts shut down", unit: "seconds"}
	shutdownCPU        = &siteRow{name: "All hosts shut down", unit: "CPU ms", linear: true}
	nightlyCPU         = &siteRow{name: "Nightly backup, per guest", unit: "CPU ms"}
	nightlyRequests    = &siteRow{name: "Nightly backup, per guest", unit: "requests"}
	nightlyConnections = &siteRow{name: "Nightly backup, per guest", unit: "connections"}

	siteRows = []*siteRow{
		idleLeader, idleManager, applyCPU, batchCPU, protectCPU, protectTime, protectChecks, statusCPU, metricsCPU,
		planCPU, detectionTime, firstDecision, lastDecision, decisionDelay, failureCPU, failureTime, failureChecks,
		shutdownTime, shutdownCPU, nightlyCPU, nightlyRequests, nightlyConnections,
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
	if row.linear {
		f.Target = AtMost(float64(last.Guests) / float64(baseSite.Guests))
	}
	return f, true
}

// worst compares a row's highest value with its limit. ok is false unless it has one, and was measured.
func (t siteTable) worst(row *siteRow) (f Figure, ok bool) {
	for _, c := range t {
		if value, measured := c.values[row]; measured && row.limit > 0 && (!ok || value > f.Value) {
			f, ok = Figure{
				Name: fmt.Sprintf("%s, at worst (%v)", row.name, c.Size), Value: value, Unit: row.unit, Samples: 1,
				Target: AtMost(row.limit), How: "the highest value of all sizes",
			}, true
		}
	}
	return f, ok
}

// targets returns the figures that have a target, as far as they were measured.
func (t siteTable) targets() (list []Figure) {
	if last := t[len(t)-1]; last.values[idleManager] > 0 {
		list = append(list, Figure{
			Name: fmt.Sprintf("Idle leader against another manager, %v", last.Size), Unit: "times", Samples: 1,
			Value: last.values[idleLeader] / last.values[idleManager], Target: AtMost(2), How: "ratio of the CPU times",
		})
	}
	for _, row := range siteRows {
		if f, ok := t.worst(row); ok {
			list = append(list, f)
		}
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

// markdown returns the table of all costs, and one with the targets.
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

	b.WriteString("\n| Figure | Value | Target | Verdict |\n|---|---|---|---|\n")
	for _, f := range t.targets() {
		verdict := "missed"
		if f.Target.met(f.Value) {
			verdict = "met"
		}
		fmt.Fprintf(&b, "| %s | %s %s | %v | %s |\n", f.Name, number(f.Value), f.Unit, f.Target, verdict)
	}
	return b.String()
}

// timeouts says which sizes did not have the default timeouts.
func (t siteTable) timeouts(defaultHosts int, patience time.Duration) string {
	var raised []string
	for _, c := range t {
		if c.Hosts > defaultHosts && patience > 0 {
			raised = append(raised, c.String())
		}
	}
	if raised == nil {
		return "\nAll sizes had the default timeouts.\n"
	}
	return fmt.Sprintf("\nThe timeouts of heartbeats and elections were raised to %v for %s, because the hosts share "+
		"this machine's cores. Other sizes had the defaults.\n", patience, strings.Join(raised, " and "))
}
