package main

import (
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/surface/inside"
)

func (l *list) metricsPage() string {
	m := newMarkdown("Metrics reference")
	m.block("Every node exports these metrics in the Prometheus format at `/metrics`. " +
		"The `domain` label is the name of a guest.\n" +
		"Replication metrics come from the host that runs the guest, so scrape all hosts. " +
		"See [Monitoring](../monitoring.md) for the setup.")
	metrics := slices.SortedFunc(slices.Values(l.programs["hamgr"].Metrics), func(a, b inside.Metric) int {
		return strings.Compare(a.Name, b.Name)
	})
	var rows [][]string
	for _, metric := range metrics {
		kind := "gauge"
		if strings.HasSuffix(metric.Name, "_total") {
			kind = "counter"
		} else if strings.HasPrefix(metric.Help, "Histogram") {
			kind = "histogram"
		}
		labels := codeSpan(strings.Join(metric.Labels, "`, `"))
		rows = append(rows, []string{codeSpan(metric.Name), kind, labels, escape(metric.Help)})
	}
	m.table([]string{"Metric", "Type", "Labels", "Description"}, rows)
	return m.String()
}
