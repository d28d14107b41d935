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

	// Missing is set if a guest lacks its replica or a host is out of service, so that no other host may be stopped.
	Missing bool `json:"missing,omitempty"`
	// Degrades is set for a fault of a guest that its phase does not show.
	Degrades bool `json:"degrades,omitempty"`
	// Advisory is set for a problem that does not fail the health check.
	Advisory bool `json:"advisory,omitempty"`
}

// String returns the message and the advice on one line.
func (p Problem) String() string {
	if p.Advice == "" {
		return p.Message
	}
	return p.Message + "; " + p.Advice
}

// about returns a problem of this kind. Its message is the headline, followed by the cause if there is one.
func (k Kind) about(guest, host, headline, cause string) Problem {
	t := kinds[k]
	if headline != "" && cause != "" {
		headline += ": "
	}
	return Problem{
		Kind: k, Severity: t.severity, Guest: guest, Host: host, Message: headline + cause, Cause: cause,
		Advice:  strings.NewReplacer("GUEST", shell.Arg(guest), "HOST", shell.Arg(host)).Replace(t.advice),
		Missing: t.missing, Degrades: t.degrades, Advisory: k == ClockDrift || k == PortBlocked || k == StaleShare,
	}
}

// advising replaces the default advice.
func (p Problem) advising(advice string) Problem {
	p.Advice = advice
	return p
}
