// Package problem answers the question "is everything all right?". It turns the cluster state and a node's
// observations into one list. Alarms, the health check, hamgr status, hamgr explain, the metrics and the dashboard only
// render that list, so they cannot disagree.
//
// The package is pure: it has no clock, network or goroutines. To add a condition, give it a row in kinds.go, detect
// it in evaluate.go, and add it to TestEveryViewReportsEveryKind.
package problem

import (
	"strings"

	"github.com/hamgr/hamgr/internal/shell"
)

// Problem is one condition that needs an operator's attention.
type Problem struct {
	Kind     Kind   `json:"kind"`            // such as host-down, solo or backup-failed
	Severity string `json:"severity"`        // CRITICAL, MAJOR, MINOR or WARNING, as for alarms
	Guest    string `json:"guest,omitempty"` // the guest or the scale group
	Host     string `json:"host,omitempty"`
	Message  string `json:"message"`          // what is wrong, including the name of the guest or host
	Cause    string `json:"cause,omitempty"`  // the part of the message that follows that name
	Advice   string `json:"advice,omitempty"` // what to do; empty if the message already contains the remedy

	// Device is the faulty disk, server or network interface, if the problem is about a part of a host.
	Device string `json:"device,omitempty"`
	// Fault describes that device. Unlike Cause, it does not change as guests leave.
	Fault string `json:"fault,omitempty"`

	// Missing is set if a guest lacks its replica or a host is out of service, so that no other host may be stopped.
	Missing bool `json:"missing,omitempty"`
	// Degrades is set for a fault of a guest that its phase does not show.
	Degrades bool `json:"degrades,omitempty"`
	// Advisory is set for a problem that does not fail the health check.
	Advisory bool `json:"advisory,omitempty"`
	// Routine is set for a step of an ordinary start or shutdown, which ends without an operator.
	Routine bool `json:"routine,omitempty"`
}

// String returns the message and the advice on one line.
func (p Problem) String() string {
	if p.Advice == "" {
		return p.Message
	}
	return p.Message + "; " + p.Advice
}

// details are what distinguishes one problem from others of its kind. Each is optional.
type details struct {
	guest, host     string
	headline, cause string // the two parts of the message
}

// with returns a problem of this kind.
func (k Kind) with(d details) Problem {
	message := d.headline + d.cause
	if d.headline != "" && d.cause != "" {
		message = d.headline + ": " + d.cause
	}
	t := Kinds[k]
	names := strings.NewReplacer("GUEST", shell.Arg(d.guest), "HOST", shell.Arg(d.host))
	return Problem{
		Kind:     k,
		Severity: t.severity,
		Guest:    d.guest,
		Host:     d.host,
		Message:  message,
		Cause:    d.cause,
		Advice:   names.Replace(t.advice),
		Missing:  t.missing,
		Degrades: t.degrades,
		Advisory: t.advisory,
	}
}

// advising replaces the default advice.
func (p Problem) advising(advice string) Problem {
	p.Advice = advice
	return p
}
