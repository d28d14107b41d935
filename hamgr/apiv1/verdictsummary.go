package apiv1

import (
	"cmp"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
)

// Summary is the condition of the whole cluster.
type Summary struct {
	Healthy  bool                   `json:"healthy"`
	Tone     Tone                   `json:"tone"`
	Outage   string                 `json:"outage,omitempty"` // which guests are down or may be down
	Next     string                 `json:"next,omitempty"`   // what to do first
	Guests   int                    `json:"guests"`
	Counts   map[GuestCondition]int `json:"counts"`
	Findings []Finding              `json:"findings,omitempty"` // the worst comes first
}

// Finding is a problem that may stand for many similar ones.
type Finding struct {
	Problem
	Tone   Tone     `json:"tone"`
	Others []string `json:"others,omitempty"` // the guests or hosts with a similar problem
}

// byUrgency orders the tones of problems.
var byUrgency = []Tone{ToneBad, ToneWarn, ToneBusy, ToneQuiet}

func toneOfProblem(p Problem) Tone {
	switch {
	case p.Advisory:
		return ToneQuiet
	case p.Routine, slices.Contains([]problem.Kind{problem.Starting, problem.HostStopping, problem.Syncing, problem.Recovering}, p.Kind):
		return ToneBusy
	case p.Severity == problem.Lost.Severity(), p.Kind == problem.Waiting, p.Kind == problem.StartFailed:
		return ToneBad
	}
	return ToneWarn
}

// summarize needs the verdicts of the guests.
func (s *Status) summarize(down outages) *Summary {
	sum := &Summary{
		Healthy: true, Tone: ToneQuiet, Outage: down.String(), Guests: len(s.Protections), Counts: map[GuestCondition]int{},
	}
	for _, group := range problem.Groups(down.conditions().First(s.Problems)) {
		sum.Findings = append(sum.Findings, Finding{group[0], toneOfProblem(group[0]), problem.Others(group)})
		sum.Healthy = sum.Healthy && group[0].Advisory
	}
	slices.SortStableFunc(sum.Findings, func(a, b Finding) int {
		return cmp.Compare(slices.Index(byUrgency, a.Tone), slices.Index(byUrgency, b.Tone))
	})
	if !sum.Healthy {
		sum.Tone, sum.Next = sum.Findings[0].Tone, sum.Findings[0].Advice
	} else if sum.Guests > 0 {
		sum.Tone = ToneGood
	}

	for condition := range toneOfGuest {
		sum.Counts[condition] = 0
	}
	for i := range s.Protections {
		v := &s.Protections[i].Verdict
		sum.Counts[v.Condition]++
		if v.Tone == ToneBad { // Its host may have been drained, and is then no problem.
			sum.Healthy, sum.Tone, sum.Next = false, ToneBad, cmp.Or(sum.Next, v.Next)
		}
	}
	return sum
}
