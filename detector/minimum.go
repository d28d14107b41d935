package detector

import (
	"cmp"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
)

// minimum returns the silence that the administrator wants to be tolerated, or 0 if the timeout may adapt freely.
func (c Config) minimum() time.Duration {
	if c.MinTimeout == 0 && c.Floor == 0 && c.Timeout > DefaultTimeout {
		return c.Timeout
	}
	return c.MinTimeout
}

// floor returns the lower limit of the adaptive timeout.
func (c Config) floor() time.Duration {
	return cmp.Or(c.Floor, max(4*cmp.Or(c.Interval, DefaultInterval), lease.LeastSilence))
}

// ShortestTimeout returns the shortest silence after which a node with this configuration can be suspected.
func (c Config) ShortestTimeout() time.Duration {
	return max(c.minimum(), min(c.floor(), cmp.Or(c.Timeout, DefaultTimeout)))
}
