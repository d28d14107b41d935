package traffic

import "time"

// Counts holds the counters of a load.
type Counts struct {
	At         time.Time `json:"at"`
	Open       int       `json:"open"`       // flows that are open now
	Made       int       `json:"made"`       // flows that were started
	Broken     int       `json:"broken"`     // connections that closed early, or had a wrong or missing response
	NotMade    int       `json:"not_made"`   // connections that could not be established
	Unanswered int       `json:"unanswered"` // datagrams without a response after all retries
	Resent     int       `json:"resent"`     // datagrams that were sent again
	SlowestMS  float64   `json:"slowest_ms"` // the slowest response
	Why        string    `json:"why,omitempty"`
}

// Lost returns the number of failures that clients have seen.
func (c Counts) Lost() int { return c.Broken + c.NotMade + c.Unanswered }
