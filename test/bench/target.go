package main

// Target is a bound that a value must keep on any machine, such as no lost transactions. Speeds and times have no
// target: they are compared with the release's.
type Target struct {
	AtMost  *float64 `json:"at_most,omitempty"`
	AtLeast *float64 `json:"at_least,omitempty"`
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
