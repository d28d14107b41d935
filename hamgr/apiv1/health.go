package apiv1

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Health is the result of a health check of one guest or the whole cluster.
type Health struct {
	OK       bool     `json:"ok"`
	Text     string   `json:"text"`     // a one-line summary
	Problems []string `json:"problems"` // everything that needs an operator's attention
	// Items has the same problems in structured form, and also the advisory ones.
	Items []Problem `json:"items"`
	// Missing lists the guests that would not survive a host failure, and the hosts that are down.
	Missing []string `json:"missing,omitempty"`
	// Settled is set once Missing has been empty for SettledAfter, so that the next host can be rebooted. Only requests
	// that wait can observe that.
	Settled bool           `json:"settled"`
	AsOf    `json:"as_of"` // changes with Settled and with what is missing, but not with its wording

	Stale *Stale `json:"stale,omitempty"` // as in Status
}

// SettledAfter is how long Health.Missing must stay empty. A host that was told to reboot looks healthy for up to a
// second before it announces that.
const SettledAfter = 2 * time.Second

// Health evaluates the status of the whole cluster, or of one guest if domain is not empty. It returns an error if that
// guest is not protected.
func (s Status) Health(domain string) (Health, error) {
	h := Health{Items: s.Problems, Stale: s.Stale}
	if domain != "" && s.Index > 0 {
		p, err := s.Guest(domain)
		if err != nil {
			return Health{}, err
		}
		s.Protections, h.Items = []ProtectionStatus{p}, s.ProblemsOf(domain)
		if p.Phase == core.Off && p.Waiting == "" { // not a problem for the cluster, but the guest is not protected
			h.Missing = []string{strings.TrimSuffix(domain+" is off: "+p.Reason, ": ")}
		}
	}

	faults := slices.DeleteFunc(slices.Clone(h.Items), func(p Problem) bool { return p.Advisory })
	h.Problems = append(DescribeProblems(faults), h.Missing...)
	for _, p := range h.Items {
		if p.Missing {
			h.Missing = append(h.Missing, p.Message)
		}
	}

	down := s.findOutages(domain)
	if len(h.Problems) == 0 && len(down) > 0 { // Its host is drained, or the problem names only that host.
		h.Problems = []string{down.String()}
	}

	h.OK = len(h.Problems) == 0
	h.AsOf = s.digestMissing(h)
	h.Text = strings.ReplaceAll(strings.Join(h.Problems, "; "), "\n", " ")
	if len(down) > 0 { // Monitors show only the start of a long text.
		lines := slices.Insert(DescribeProblems(down.conditions().First(faults)), 0, down.String())
		h.Text = strings.ReplaceAll(strings.Join(lines, "; "), "\n", " ")
	} else if h.OK {
		isOff := func(p ProtectionStatus) bool { return p.Phase == core.Off }
		on := slices.DeleteFunc(slices.Clone(s.Protections), isOff)
		h.Text = fmt.Sprintf("healthy; protected guests: %d", len(on))
		if off := len(s.Protections) - len(on); off > 0 {
			h.Text += fmt.Sprintf("; off: %d", off)
		}
	}

	for _, p := range h.Items {
		if p.Advisory {
			h.Text += "; " + p.String()
		}
	}
	return h, nil
}

// digestMissing identifies what is missing, and how far its recovery is. It omits the messages, because the reason for
// a wait can say how long a host has been silent.
func (s Status) digestMissing(h Health) AsOf {
	guests := map[string]ProtectionStatus{}
	for _, p := range s.Protections {
		guests[p.Domain] = p
	}
	facts := []any{len(h.Missing)}
	for _, item := range h.Items {
		if p := guests[item.Guest]; item.Missing {
			facts = append(facts, item.Kind, item.Guest, item.Host, p.Generation, p.facts().Copied, p.Wait.Facts())
		}
	}
	return digest(facts...)
}

// WatchHealth returns a function that evaluates successive statuses like Status.Health, and also sets Health.Settled
// once nothing has been missing for settledAfter. A single guest is settled as soon as it is protected.
func WatchHealth(domain string, settledAfter time.Duration) func(Status) (Health, error) {
	var complete stopwatch
	if domain != "" {
		settledAfter = 0
	}
	return func(s Status) (Health, error) {
		h, err := s.Health(domain)
		h.Settled = complete.atLeast(settledAfter, err == nil && len(h.Missing) == 0)
		if h.Settled {
			h.AsOf = "settled"
		}
		return h, err
	}
}
