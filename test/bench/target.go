package main

// Target is a bound that a value must keep on any machine, such as no lost transactions. Speeds and times are
// compared with the release's, and have at most an advisory target.
type Target struct {
	AtMost  *float64 `json:"at_most,omitempty"`
	AtLeast *float64 `json:"at_least,omitempty"`

	Advisory bool `json:"advisory,omitempty"` // Missing it does not fail the run.
}

// advisory returns a copy of the target, if there is one, that does not fail the run.
func (t *Target) advisory() *Target {
	if t == nil {
		return nil
	}
	return &Target{AtMost: t.AtMost, AtLeast: t.AtLeast, Advisory: true}
}

// AtMost is a target from above.
func AtMost(v float64) *Target { return &Target{AtMost: &v} }

// AtLeast is a target from below.
func AtLeast(v float64) *Target { return &Target{AtLeast: &v} }

func (t *Target) met(v float64) bool {
	return (t.AtMost == nil || v <= *t.AtMost) && (t.AtLeast == nil || v >= *t.AtLeast)
}

func (t *Target) String() string {
	switch {
	case t == nil:
		return ""
	case t.AtMost != nil:
		return "at most " + number(*t.AtMost)
	default:
		return "at least " + number(*t.AtLeast)
	}
}
