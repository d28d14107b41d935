package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Report is what a monitor outside of hamgr says of a host.
type Report struct {
	Host    string    `json:"host"`              // empty: none of this cluster
	Type    string    `json:"type"`              // such as compute.host.down
	Monitor string    `json:"monitor,omitempty"` // who has noticed it
	ID      string    `json:"id,omitempty"`      // the monitor's own
	Time    time.Time `json:"time"`              // by the monitor's clock
	Taken   time.Time `json:"taken"`             // by the leader's
	Over    bool      `json:"over,omitempty"`    // the host is well again, as far as that goes
	Drains  bool      `json:"drains,omitempty"`  // the host is drained until it is over
}

const (
	// reportsKept bounds State.Reports.
	reportsKept = 256
	// ReportLasts is for how long a report counts that nobody repeats or ends: some monitors never say that a host is well again.
	ReportLasts = time.Hour
)

// matches says that two are about the same trouble, which the newer one has the last word on.
func (r Report) matches(o Report) bool {
	return r.Host == o.Host && r.Type == o.Type && r.Monitor == o.Monitor
}

// LastReport is what the same monitor has said last of the same trouble.
func (s State) LastReport(r Report) (last Report, known bool) {
	if i := slices.IndexFunc(s.Reports, r.matches); i >= 0 {
		return s.Reports[i], true
	}
	return Report{}, false
}

// Failing is the newest report that says so of a host and still counts.
func (s State) Failing(host string, now time.Time) (newest Report, failing bool) {
	for _, r := range slices.Backward(s.Reports) {
		if r.Host == host && !r.Over && (r.Drains || now.Sub(r.Taken) < ReportLasts) {
			return r, true
		}
	}
	return Report{}, false
}

// fits reports whether r is well-formed for a command of that kind. The end of a report drains no host.
func (r Report) fits(k Kind) bool {
	return r.Type != "" && r.Over == (k == ReportOver) && (!r.Over || !r.Drains)
}

// noteReport keeps what a monitor says. The same again is no event. A host that is drained for it is used again when all is over for which
// it was, unless an operator has drained it meanwhile.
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
		if other := s.reported(); other != "" {
			return Event{}, false, fmt.Errorf("%w: %s is already drained because of a monitor's report, and only one host is drained automatically at a time", ErrNodeBusy, other)
		}
		n.Drained, n.Reported = true, true
	}
	r.Drains = n.Reported && (r.Drains || last.Drains && !r.Over)
	s.Reports = append(slices.DeleteFunc(slices.Clone(s.Reports), r.matches), r)
	if len(s.Reports) > reportsKept {
		oldest := max(0, slices.IndexFunc(s.Reports, func(o Report) bool { return !o.Drains })) // all may be of one host, which is drained
		s.Reports = slices.Delete(s.Reports, oldest, oldest+1)
	}
	if last.Drains && n.Reported && !slices.ContainsFunc(s.Reports, func(o Report) bool { return o.Host == r.Host && o.Drains }) {
		n.Drained, n.Reported = false, false
	}
	if r.Host != "" {
		s.Nodes = with(s.Nodes, r.Host, n)
	}
	return Event{Node: r.Host}, true, nil
}

// overruled is for a host that an operator drains, undrains or removes: the reports of it have no say any more.
func (s *State) overruled(host string) {
	if !slices.ContainsFunc(s.Reports, func(r Report) bool { return r.Host == host && r.Drains }) {
		return
	}
	s.Reports = slices.Clone(s.Reports)
	for i := range s.Reports {
		s.Reports[i].Drains = s.Reports[i].Drains && s.Reports[i].Host != host
	}
}

// reported is the host that is drained because of a report.
func (s State) reported() string {
	for name, n := range s.Nodes {
		if n.Reported {
			return name
		}
	}
	return ""
}

// WhyNotDrained says why a host had better keep what it has: without it, a guest would have no replica. Empty: all would have one. What
// v.Unfit does not know counts as unfit.
func WhyNotDrained(s State, v View, host string) string {
	n := s.Nodes[host]
	n.Drained = true
	s.Nodes = with(s.Nodes, host, n)
	pl := newPlacement(s, v, groupsOf(s, v.Now))
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		if p.Phase != Protected || p.Primary != host && p.Backup != host {
			continue
		}
		if p.Primary == host {
			p.giveTo(p.Backup)
		}
		p.Backup = ""
		if _, ok := pl.choose(p); ok {
			continue
		}
		why := name + " would have no replica"
		for _, other := range s.Hosts() {
			if other != host && other != p.Primary {
				why += ", because " + other + " " + pl.explain(p, other)
			}
		}
		return why
	}
	return ""
}

// noteAlarms keeps what one leader leaves to the next: how far the receivers of alarms have been told. It is no event, and no
// decision depends on it.
func noteAlarms(s *State, c Command) (Event, bool, error) {
	if len(c.Alarms) == 0 {
		return Event{}, false, fmt.Errorf("%w: %s lacks the alarms", ErrBadCommand, c.Kind)
	}
	s.Alarms = c.Alarms
	return Event{}, false, nil
}

// EventsAfter are those after an index. all is false if older ones are forgotten, and some of these may have been after it, too.
func (s State) EventsAfter(index uint64) (list []Event, all bool) {
	for i, e := range s.Events {
		if e.Index > index {
			return s.Events[i:], i > 0 || len(s.Events) < eventsKept
		}
	}
	return nil, true
}
