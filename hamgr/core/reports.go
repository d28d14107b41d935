package core

import (
	"fmt"
	"slices"
	"time"
)

// External monitoring systems can report that a host is failing, and ask for it to be drained. This file stores those
// reports and ends such drains.

// Report is an external monitoring system's message about a host.
type Report struct {
	Host    string    `json:"host"`              // empty if the host is not in this cluster
	Type    string    `json:"type"`              // such as compute.host.down
	Monitor string    `json:"monitor,omitempty"` // the system that reported it
	ID      string    `json:"id,omitempty"`      // the monitor's ID for the report
	Time    time.Time `json:"time"`              // when it was reported, by the monitor's clock
	Taken   time.Time `json:"taken"`             // when it was received, by the leader's clock
	Over    bool      `json:"over,omitempty"`    // this problem has been resolved
	Drains  bool      `json:"drains,omitempty"`  // the host stays drained until the problem is resolved
}

const (
	// reportsKept bounds State.Reports.
	reportsKept = 256
	// ReportLasts is how long a report counts if it is neither repeated nor resolved. Some monitors never report that a
	// host has recovered.
	ReportLasts = time.Hour
)

// matches reports whether two reports concern the same problem, so that the newer one replaces the older.
func (r Report) matches(o Report) bool {
	return r.Host == o.Host && r.Type == o.Type && r.Monitor == o.Monitor
}

// LastReport returns the stored report about the same problem as r.
func (s State) LastReport(r Report) (last Report, known bool) {
	if i := slices.IndexFunc(s.Reports, r.matches); i >= 0 {
		return s.Reports[i], true
	}
	return Report{}, false
}

// Failing returns the newest report of an unresolved problem on a host, unless it has expired.
func (s State) Failing(host string, now time.Time) (newest Report, failing bool) {
	for _, r := range slices.Backward(s.Reports) {
		if r.Host == host && !r.Over && (r.Drains || now.Sub(r.Taken) < ReportLasts) {
			return r, true
		}
	}
	return Report{}, false
}

// fits reports whether r is well-formed for a command of kind k. A resolved report must not drain a host.
func (r Report) fits(k Kind) bool {
	return r.Type != "" && r.Over == (k == ReportOver) && (!r.Over || !r.Drains)
}

// noteReport stores a report, and ignores exact repetitions. A host that was drained because of reports is undrained
// when all of them are resolved, unless an operator has drained it in the meantime.
func noteReport(s *State, c Command) (Event, bool, error) {
	if c.Report == nil || !c.Report.fits(c.Kind) {
		return Event{}, false, fmt.Errorf("%w: %s lacks the report", ErrBadCommand, c.Kind)
	}
	r := *c.Report
	n, known := s.Nodes[r.Host]
	if !known && (r.Host != "" || r.Drains) {
		return Event{}, false, unknownNode(r.Host)
	}

	last, known := s.LastReport(r)
	if known && last.ID == r.ID && last.Over == r.Over && last.Time.Equal(r.Time) {
		return Event{}, false, nil
	}
	if r.Drains && !n.Drained {
		if other := s.autoDrainedHost(); other != "" {
			return Event{}, false, fmt.Errorf("%w: %s is already drained because of a monitor's report, "+
				"and only one host is drained automatically at a time", ErrNodeBusy, other)
		}
		n.Drained, n.Reported = true, true
	}

	r.Drains = n.Reported && (r.Drains || last.Drains && !r.Over)
	s.Reports = append(slices.DeleteFunc(slices.Clone(s.Reports), r.matches), r)
	if len(s.Reports) > reportsKept {
		// Evict the oldest report that drains no host. If all do, they concern the same host, so any one can go.
		oldest := max(0, slices.IndexFunc(s.Reports, func(o Report) bool { return !o.Drains }))
		s.Reports = slices.Delete(s.Reports, oldest, oldest+1)
	}

	if last.Drains && n.Reported && !s.reportDrains(r.Host) {
		n.Drained, n.Reported = false, false
	}
	if r.Host != "" {
		s.Nodes = with(s.Nodes, r.Host, n)
	}
	return Event{Node: r.Host}, true, nil
}

// reportDrains reports whether any stored report keeps a host drained.
func (s State) reportDrains(host string) bool {
	return slices.ContainsFunc(s.Reports, func(r Report) bool { return r.Host == host && r.Drains })
}

// clearReportDrains detaches a host's reports from its drain, because an operator has drained, undrained or removed it.
func (s *State) clearReportDrains(host string) {
	if !s.reportDrains(host) {
		return
	}
	s.Reports = slices.Clone(s.Reports)
	for i := range s.Reports {
		s.Reports[i].Drains = s.Reports[i].Drains && s.Reports[i].Host != host
	}
}

// autoDrainedHost returns the host that is drained because of a report, or "" if there is none.
func (s State) autoDrainedHost() string {
	for name, n := range s.Nodes {
		if n.Reported {
			return name
		}
	}
	return ""
}

// failing reports whether a monitor says that the drained host is failing.
func (n Node) failing() bool { return n.Failing || n.Reported }
