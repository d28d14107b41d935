package members

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/hamgr/hamgr/hamgr/switches"
)

// handover programs the switches to send new flows directly to the members that own their slots. It runs on the host of
// the visible member, which would otherwise receive all flows and forward them.
//
// Switches and taps briefly disagree whenever slots move, and no member may mistake another's flow for a new one. The
// steps therefore have a fixed order:
//
//  1. The group's rules are removed from the switches.
//  2. This host imports the flows that the switches have sent to other members.
//  3. This host's taps get the new slots.
//  4. The other members' hosts import the flows of all members.
//  5. The new rules are installed in the switches.
//
// An unreachable switch blocks nothing. The taps forward what it misdirects, and its rules expire.
type handover struct {
	installed   *switches.Rules // the rules in the switches; nil if unknown
	lastRequest time.Time       // when the switches were last contacted
	err         error           // why that attempt failed
	informed    bool            // this host has imported the others' flows since the rules were removed
}

// handoverEnv holds the inputs and actions of a handover.
type handoverEnv struct {
	switches switches.Switch
	group    string                                      // the group's name in the switches
	heard    int                                         // the visible member, which is on this host
	others   []int                                       // the members that the rules send flows to
	inform   func(ctx context.Context, member int) error // makes a member's host import the others' flows
	follow   func(ctx context.Context) error             // applies the cluster state to this host's taps
}

const (
	// switchCacheDelay is how long a removed rule can still direct packets. Open vSwitch revalidates its cache twice a
	// second.
	switchCacheDelay = 500 * time.Millisecond
	renewEvery       = switches.Lifetime / 3
	retryEvery       = 10 * time.Second
)

// step takes the next steps towards installing the rules want. It is called about once a second.
func (h *handover) step(ctx context.Context, now time.Time, a handoverEnv, want switches.Rules) error {
	passed := now.Sub(h.lastRequest)
	mayAsk := h.err == nil || passed >= retryEvery
	unknown := h.installed == nil
	outdated := !unknown && len(h.installed.Rules) > 0 && !reflect.DeepEqual(*h.installed, want)
	if unknown && mayAsk || outdated {
		h.informed = false
		h.replace(ctx, now, a, switches.Rules{})
		if h.err == nil {
			return nil
		}
	}
	if h.installed != nil && !h.informed && passed < switchCacheDelay {
		return nil
	}
	var missed error
	if !h.informed {
		missed = a.inform(ctx, a.heard)
		h.informed = missed == nil && h.installed != nil // unknown rules may still divert new flows
	}
	if err := a.follow(ctx); err != nil {
		return err
	}
	switch {
	case h.installed == nil: // the removal is retried later
	case len(want.Rules) == 0:
		h.err = nil
	case len(h.installed.Rules) == 0 && mayAsk || passed >= renewEvery:
		h.install(ctx, now, a, want)
	}
	if err := errors.Join(h.err, missed); err != nil {
		return fmt.Errorf("new flows may take an indirect path: %w", err)
	}
	return nil
}

// install installs or renews the rules, once the hosts of all their members know the other members' flows.
func (h *handover) install(ctx context.Context, now time.Time, a handoverEnv, want switches.Rules) {
	h.lastRequest = now
	if len(h.installed.Rules) == 0 {
		h.err = a.switches.Check(ctx, want)
		if h.err != nil {
			return
		}
	}
	for _, member := range a.others {
		h.err = a.inform(ctx, member)
		if h.err != nil {
			return
		}
	}
	h.replace(ctx, now, a, want)
}

func (h *handover) replace(ctx context.Context, now time.Time, a handoverEnv, r switches.Rules) {
	h.err = a.switches.Replace(ctx, a.group, r)
	h.lastRequest, h.installed = now, &r
	if h.err != nil {
		h.installed = nil
	}
}
