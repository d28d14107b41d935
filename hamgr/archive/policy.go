package archive

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Policy says which backups to keep. Days, weeks and months count only if they have a backup, so a pause in the
// backups never causes the old ones to expire.
type Policy struct {
	Last    int // the newest backups
	Daily   int // the newest backup of each day, in local time
	Weekly  int // the newest backup of each ISO week
	Monthly int // the newest backup of each month
}

// Validate rejects a policy that would remove every backup.
func (p Policy) Validate() error {
	if min(p.Last, p.Daily, p.Weekly, p.Monthly) < 0 || p == (Policy{}) {
		return errors.New("the retention policy must keep at least one backup, and no count may be negative")
	}
	return nil
}

// reasons returns why the policy keeps some of the backups, by directory. The backups are sorted oldest first.
func (p Policy) reasons(backups []Backup) map[string][]string {
	rules := []struct {
		name   string
		count  int
		period func(Backup) string
	}{
		{"last", p.Last, func(b Backup) string { return b.Dir }},
		{"daily", p.Daily, func(b Backup) string { return b.Time.Local().Format(time.DateOnly) }},
		{"weekly", p.Weekly, func(b Backup) string { return fmt.Sprint(b.Time.Local().ISOWeek()) }},
		{"monthly", p.Monthly, func(b Backup) string { return b.Time.Local().Format("2006-01") }},
	}
	keep := map[string][]string{}
	for _, rule := range rules {
		periods := map[string]bool{}
		for _, b := range slices.Backward(backups) {
			if period := rule.period(b); len(periods) < rule.count && !periods[period] {
				periods[period] = true
				keep[b.Dir] = append(keep[b.Dir], rule.name)
			}
		}
	}
	return keep
}

// choose returns the reasons to keep each backup, by directory. It applies the policy separately to each guest UUID,
// because a name can be reused, and to external backups, which contain no images. It applies the policy a second time
// to the good backups only, so that one which is damaged or dated in the future never displaces a good one.
func (p Policy) choose(backups []Backup, links map[string]link) map[string][]string {
	all, good := map[string][]Backup{}, map[string][]Backup{}
	for _, b := range backups {
		group := fmt.Sprint(b.UUID, b.External)
		all[group] = append(all[group], b)
		if intact(b.Dir, links) && time.Until(b.Time) < time.Hour {
			good[group] = append(good[group], b)
		}
	}
	keep := map[string][]string{}
	for _, groups := range []map[string][]Backup{all, good} {
		for _, group := range groups {
			maps.Copy(keep, p.reasons(group))
		}
	}
	return keep
}
