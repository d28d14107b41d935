package alarm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Stage is where an alarm stands in its life.
type Stage string

// The stages. A Message tells what has happened, and has no end.
const (
	Begins  Stage = "begins"
	Ends    Stage = "ends"
	Message Stage = "message"
)

// Notice is what receivers are told of an alarm, whatever their format.
type Notice struct {
	ID       string    `json:"id"`   // the same at the beginning and at the end
	Type     string    `json:"type"` // what is wrong, or has happened: one of the types of alarms
	Stage    Stage     `json:"stage"`
	Severity string    `json:"severity"` // X.733's, the same at the beginning and at the end
	Time     time.Time `json:"time"`     // of this stage
	Host     string    `json:"host,omitempty"`
	Guest    string    `json:"guest,omitempty"` // or scale group
	Target   string    `json:"target,omitempty"`
	Cause    string    `json:"cause,omitempty"`

	Generation uint64 `json:"generation,omitempty"`
	Index      uint64 `json:"index,omitempty"` // of the decision that it comes from

	event    core.Event // for Doctor's format, which has names of its own for events
	repeated bool       // it was told before, and that may have been missed
}

// severities are those of the types.
var severities = func() map[string]string {
	out := map[string]string{HostDown: "CRITICAL", Network: "MAJOR", Needed: "MAJOR", Room: "MINOR", Away: "MAJOR", Problem: "MINOR", Test: "INDETERMINATE"}
	for _, f := range forms {
		if f.severity != "CLEARED" {
			out[f.typ] = f.severity
		}
	}
	return out
}()

// Of is what an event means; ok: it is one that receivers are told.
func Of(e core.Event) (n Notice, ok bool) {
	if _, ok := From(e); !ok {
		return n, false
	}
	f := forms[e.Kind]
	n = Notice{Type: f.typ, Stage: f.stage, Time: e.Time, Host: e.Node, Guest: e.Domain, Target: e.Target, Cause: e.Cause, Generation: e.Generation, Index: e.Index, event: e}
	switch {
	case e.Kind == core.GoSolo: // its event is about the backup that is gone
		n.Host, n.Target = e.Target, e.Node
	case e.Kind == core.Synced:
		n.Type = Solo
	case f.stage == Message && e.HostDown:
		n.Type, n.Stage = HostDown, Begins
	}
	return n.identified(), true
}

// identified completes a notice with what follows from the rest.
func (n Notice) identified() Notice {
	n.Severity = severities[n.Type]
	parts := []string{n.Type}
	for _, s := range n.subject() {
		parts = append(parts, s[1])
	}
	n.ID = strings.Join(parts, "/")
	return n
}

// same says that two notices are of one alarm.
func (n Notice) same(o Notice) bool { return n.ID == o.ID }

// subject is what the alarm is about, as names and values. A guest's alarm stays the same wherever the guest is.
func (n Notice) subject() [][2]string {
	host, guest := [2]string{"host", n.Host}, [2]string{"guest", n.Guest}
	switch {
	case n.Type == HostDown || n.Guest == "":
		return [][2]string{host}
	case n.Type == Copy:
		return [][2]string{guest, host}
	case n.Type == Member:
		return [][2]string{guest, {"member", n.Target}}
	}
	return [][2]string{guest}
}

// text is the notice in a line for people.
func (n Notice) text() string {
	words := map[Stage]string{Begins: n.Type, Ends: n.Type + " is over", Message: n.Type}[n.Stage]
	if n.Guest != "" {
		words += ", " + n.Guest
	}
	if n.Host != "" {
		words += " on " + n.Host
	}
	if n.Cause != "" {
		words += ": " + strings.Join(strings.Fields(n.Cause), " ")
	}
	return words
}

// found are the alarms that the state itself shows, by their identity. Some of them begin or end without an event of their own.
func found(s core.State) map[string]Notice {
	out := map[string]Notice{}
	add := func(n Notice) {
		n.Stage, n.Index = Begins, s.Index
		n = n.identified()
		out[n.ID] = n
	}
	for _, p := range s.Protections {
		n := Notice{Host: p.Primary, Guest: p.Domain, Generation: p.Generation}
		with := func(typ, cause string) Notice { n.Type, n.Cause = typ, cause; return n }
		switch {
		case p.Phase == core.Lost:
			lost := with(Lost, p.Reason)
			lost.Time = p.Since
			add(lost)
		case p.Phase != core.Protected && p.OutputFenced: // not while it gets its first replica
			solo := with(Solo, p.Reason)
			if p.Phase == core.Syncing && p.Reason == "" {
				solo.Cause = p.Backup + " is getting its new replica"
			}
			solo.Time = p.Since
			add(solo)
		}
		for typ, cause := range map[string]string{OlderDisks: p.OlderDisks, Degraded: p.Degraded, Together: p.Together, Service: p.ProbeFailed, Rehearsal: p.RehearsalFailed} {
			if cause != "" {
				add(with(typ, cause))
			}
		}
		for _, host := range p.Copies {
			add(Notice{Type: Copy, Host: host, Guest: p.Domain, Target: p.Primary, Generation: p.Generation})
		}
	}
	for name, e := range s.Ended {
		if e.OlderDisks != "" && s.Protections[name].UUID == "" {
			add(Notice{Type: OlderDisks, Host: e.OlderOn, Guest: name, Cause: e.OlderDisks, Generation: e.Generation})
		}
	}
	for name, n := range s.Nodes {
		if n.Silent {
			add(Notice{Type: Witness, Host: name})
		}
		if n.Problem != "" {
			add(Notice{Type: Problem, Host: name, Cause: n.Problem})
		}
		if r, failing := s.Failing(name, time.Now()); failing {
			add(Notice{Type: Reported, Host: name, Time: r.Taken, Cause: r.Type + " from " + r.Monitor})
		}
	}
	return out
}

// lasts says whether an alarm that has begun is not over yet. back: a host is heard again.
func (n Notice) lasts(s core.State, now map[string]Notice, back func(host string) bool) bool {
	switch n.Type {
	case HostDown:
		_, known := s.Nodes[n.Host]
		return known && !back(n.Host)
	case Solo: // also if it never had a replica
		p, protected := s.Protections[n.Guest]
		return protected && p.Phase != core.Protected && p.Phase != core.Lost && p.Phase != core.Off
	case Member:
		g := s.ScaleGroups[n.Guest]
		i := slices.IndexFunc(g.Members, func(m core.ScaleMember) bool { return m.Domain == n.Target })
		return i >= 0 && g.Members[i].Phase != core.MemberRuns && slices.Contains(g.Serve, i)
	}
	_, lasts := now[n.ID]
	return lasts
}

// The types of alarms.
const (
	HostDown   = "compute.host.down" // Doctor's own: takes the host out of service
	Failover   = "hamgr.protection.failover"
	GivenBack  = "hamgr.protection.given-back" // the failover did not succeed, the guest goes on where it was
	Solo       = "hamgr.protection.solo"
	Protected  = "hamgr.protection.protected"
	Degraded   = "hamgr.protection.degraded"
	Together   = "hamgr.protection.together" // with another of its anti-affinity group
	Lost       = "hamgr.protection.lost"
	Ended      = "hamgr.protection.ended"     // its guest was shut down, undefined or migrated
	Service    = "hamgr.guest.service"        // does not answer its probe
	Reset      = "hamgr.guest.reset"          // as it did not answer its probe
	Trouble    = "hamgr.guest.trouble"        // of the guest's own; nothing was done
	Restart    = "hamgr.protection.restart"   // without its memory
	OlderDisks = "hamgr.guest.older-disks"    // it goes back in time, or will at its next start: its definition names other disks than its newest
	Copy       = "hamgr.guest.copy"           // another one runs, cut off from the network
	Witness    = "hamgr.witness"              // is silent: the next failure of a host may stop guests
	Reported   = "hamgr.host.reported"        // a monitor says that the host fails
	Network    = "hamgr.host.network"         // between this host and others: a closed port, packets that are too large
	Away       = "hamgr.host.away"            // does not answer, and had no guest whose failover would have reported that
	Needed     = "hamgr.host.needed"          // protected guests would not survive its failure
	Room       = "hamgr.host.room"            // after its failure, no host would have memory for the new replicas
	Rehearsal  = "hamgr.protection.rehearsal" // has failed: the guest may not serve after a failover
	Problem    = "hamgr.host.problem"         // somebody should correct its settings or its address; it does its work meanwhile
	Member     = "hamgr.scale.member"         // of a scale group has ended, or is gone with its host: its flows are lost
	Test       = "hamgr.test"                 // somebody wants to see whether alarms arrive
)

// Alarm is one event of Doctor's list.
type Alarm struct {
	Time    string            `json:"time"` // UTC, ISO 8601 without zone, as Doctor's monitors send it
	Type    string            `json:"type"`
	Details map[string]string `json:"details"`
}

// form is what does not depend on the single event. stage is that of the alarm which begins or ends with it; others are messages.
type form struct {
	typ, status, severity string
	stage                 Stage
}

// forms has the events that inspectors are told.
var forms = map[core.Kind]form{
	core.FailOver:        {Failover, "down", "MAJOR", Message}, // or HostDown
	core.GiveBack:        {GivenBack, "down", "MAJOR", Message},
	core.GoSolo:          {Solo, "down", "MAJOR", Begins},
	core.Synced:          {Protected, "up", "CLEARED", Ends}, // the alarm of GoSolo
	core.Degraded:        {Degraded, "down", "MINOR", Begins},
	core.FullyProtected:  {Degraded, "up", "CLEARED", Ends},
	core.Together:        {Together, "down", "MINOR", Begins},
	core.Apart:           {Together, "up", "CLEARED", Ends},
	core.ProbeFailed:     {Service, "down", "MAJOR", Begins},
	core.ProbePassed:     {Service, "up", "CLEARED", Ends},
	core.RehearsalFailed: {Rehearsal, "down", "MAJOR", Begins}, // it ends when the state has it no more
	core.Reset:           {Reset, "down", "MAJOR", Message},
	core.Unprotect:       {Ended, "down", "MINOR", Message}, // not if it was ordered
	core.ShutDown:        {Ended, "down", "MINOR", Message},
	core.MarkLost:        {Lost, "down", "CRITICAL", Begins},
	core.Trouble:         {Trouble, "up", "WARNING", Message},
	core.Restart:         {Restart, "down", "CRITICAL", Message},
	core.BootSpare:       {Restart, "down", "CRITICAL", Message},
	core.DisksOlder:      {OlderDisks, "down", "MAJOR", Begins},
	core.DisksNewest:     {OlderDisks, "up", "CLEARED", Ends},
	core.CopyFound:       {Copy, "down", "MAJOR", Begins},
	core.CopyGone:        {Copy, "up", "CLEARED", Ends},
	core.WitnessSilent:   {Witness, "down", "MAJOR", Begins},
	core.WitnessHeard:    {Witness, "up", "CLEARED", Ends},
	core.HostReported:    {Reported, "down", "WARNING", Begins},
	core.ReportOver:      {Reported, "up", "CLEARED", Ends},
	core.ScaleLost:       {Member, "down", "MAJOR", Begins},
	core.ScaleStarted:    {Member, "up", "CLEARED", Ends},
}

// From makes Doctor's alarm of an event; ok: it is one that inspectors are told. Details has
// hostname, the node the event is about, status and severity, and what of domain, target,
// generation and cause there is.
func From(e core.Event) (a Alarm, ok bool) {
	f, ok := forms[e.Kind]
	if !ok || e.Kind == core.Unprotect && !e.GuestEnded || e.Kind == core.HostReported && e.Node == "" {
		return Alarm{}, false
	}
	if e.HostDown {
		f.typ, f.status, f.severity = HostDown, "down", "CRITICAL"
	}
	return f.alarm(e), true
}

func (f form) alarm(e core.Event) Alarm {
	a := Alarm{Type: f.typ, Time: e.Time.UTC().Format("2006-01-02T15:04:05.000000"), Details: map[string]string{
		"hostname": e.Node, "status": f.status, "severity": f.severity, "monitor": "hamgr",
		"monitor_event_id": fmt.Sprintf("hamgr-%d", e.Index), "domain": e.Domain, "target": e.Target, "cause": e.Cause,
	}}
	if e.Generation > 0 {
		a.Details["generation"] = fmt.Sprint(e.Generation)
	}
	maps.DeleteFunc(a.Details, func(_, v string) bool { return v == "" })
	return a
}

// plain is a notice as an event of Doctor's, by its own type.
func (n Notice) plain() Alarm {
	f := form{typ: n.Type, status: "down", severity: n.Severity}
	if n.Stage == Ends || n.Type == Test {
		f.status, f.severity = "up", "CLEARED"
	}
	return f.alarm(core.Event{Index: n.Index, Time: n.Time, Domain: n.Guest, Node: n.Host, Target: n.Target, Generation: n.Generation, Cause: n.Cause})
}
