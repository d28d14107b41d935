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
)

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
