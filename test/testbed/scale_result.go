package testbed

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/test/traffic"
)

// Replacement is the result of replacing a firewall with its copy while clients send traffic through it.
type Replacement struct {
	Clients traffic.Counts
	Wrong   int           // packets that the firewalls dropped, because they did not know their flow
	AtOld   int           // the part of Wrong that fw1 dropped
	Split   time.Time     // when new flows began to go to fw2
	Took    time.Duration // the time from Split until fw1 was off
	Moments []FirewallMoment
}

// FirewallMoment is one sample of the number of flows that hamgr sees at the firewalls.
type FirewallMoment struct {
	At    time.Time
	Flows map[string]int // by guest
}

// Verdict returns nil if no client was disturbed, and no packet reached the wrong firewall.
func (r Replacement) Verdict() error {
	if r.Clients.Lost() > 0 || r.Wrong > 0 {
		return fmt.Errorf(
			"%d connections broken, %d not made, %d datagrams without an answer, "+
				"%d packets at a firewall that did not know their flow: %s",
			r.Clients.Broken, r.Clients.NotMade, r.Clients.Unanswered, r.Wrong, r.Clients.Why)
	}
	return nil
}
