package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Policy is the response when an external monitoring system reports that a host is failing.
type Policy string

// The policies, from the weakest response to the strongest.
const (
	Ignore Policy = "ignore"
	Warn   Policy = "warn" // raise an alarm
	Move   Policy = "move" // also drain the host, if it is still running
	Dead   Policy = "dead" // also fail its guests over, without waiting for a handover
)

var policies = []Policy{Ignore, Warn, Move, Dead}

// HostEvents maps each type of event to its policy. The key "*" applies to all other types.
type HostEvents map[string]Policy

const anyType = "*"

// For returns the policy for a type of event.
func (h HostEvents) For(typ string) Policy { return cmp.Or(h[typ], h[anyType], Warn) }

func checkHostEvents(c Config) (m mistakes) {
	for _, typ := range slices.Sorted(maps.Keys(c.HostEvents)) {
		m.addIf(!slices.Contains(policies, c.HostEvents[typ]), "host_events: %s: %q is unknown; valid policies are %s",
			typ, c.HostEvents[typ], strings.Trim(fmt.Sprint(policies), "[]"))
	}
	return m
}
