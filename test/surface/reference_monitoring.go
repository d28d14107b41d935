package main

import (
	"errors"
	"fmt"
	"go/constant"
	"go/types"
	"maps"
	"regexp"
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
		}
		labels := codeSpan(strings.Join(metric.Labels, "`, `"))
		rows = append(rows, []string{codeSpan(metric.Name), kind, labels, escape(metric.Help)})
	}
	m.table([]string{"Metric", "Type", "Labels", "Description"}, rows)
	return m.String()
}

var alarmType = regexp.MustCompile(`^(hamgr|compute)(\.[a-z-]+)+$`)

// alarmComments returns the comment on each constant that names an alarm type, by that type.
func (l *list) alarmComments() map[string]string {
	comments := map[string]string{}
	scope := l.pkg("hamgr/alarm").Scope()
	for _, name := range scope.Names() {
		c, ok := scope.Lookup(name).(*types.Const)
		if !ok || !c.Exported() || c.Val().Kind() != constant.String {
			continue
		}
		if typ := constant.StringVal(c.Val()); alarmType.MatchString(typ) {
			comments[typ] = l.comment(c.Pos())
		}
	}
	return comments
}

func (l *list) alarmsPage() (string, error) {
	m := newMarkdown("Alarm reference")
	m.block("`hamgr alarm list` shows the active alarms. The severities are those of ITU-T X.733.\n" +
		"See [Monitoring](../monitoring.md) for how to send alarms to other systems.")
	comments := l.alarmComments()
	severity := func(typ string) string {
		if s, ok := l.programs["hamgr"].Severities[typ]; ok {
			return strings.ToLower(s)
		}
		return "cleared" // This type only ends another alarm.
	}
	names := slices.Sorted(maps.Keys(comments))
	var rows [][]string
	for _, typ := range names {
		rows = append(rows, []string{linkTo(typ), severity(typ)})
	}
	m.table([]string{"Alarm", "Severity"}, rows)
	var errs []error
	for _, typ := range names {
		meaning, action, ok := strings.Cut(comments[typ], " Action: ")
		if !ok {
			errs = append(errs, fmt.Errorf(`alarm %s: comment its constant with "Meaning. Action: What to do."`, typ))
		}
		m.block("## " + typ)
		m.block("Severity: " + severity(typ))
		m.block(escape(meaning))
		m.block("What to do: " + escape(action))
	}
	return m.String(), errors.Join(errs...)
}
