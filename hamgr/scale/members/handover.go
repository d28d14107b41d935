package members

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/hamgr/hamgr/hamgr/switches"
)

// handover has switches send new flows straight to the members that serve them. It belongs to the host of the member that is heard, where
// they come otherwise. Switches and taps disagree for a moment whenever slots move, and no member may take flows of others for new ones. So
// there is an order:
//
//	before slots move   the switches forget the group; this host hears which flows they have sent to others; its taps get the new slots
//	afterwards          the others' hosts hear of the flows of all members; the switches get the new rules
//
// A switch that does not answer stops nothing: the taps correct what it does, and its rules end by themselves.
type handover struct {
	has      *switches.Rules // what the switches have; nil: nobody knows
	since    time.Time       // they were asked last
	trouble  error           // and this is why it was in vain
	informed bool            // this host has heard of the others' flows since
}

// around is what a handover works with.
type around struct {
	switches switches.Switch
	group    string                                      // as the switches know it
	heard    int                                         // the member that is heard, which is here
	others   []int                                       // those that get flows by the rules
	inform   func(ctx context.Context, member int) error // a member's host hears of the flows of all others
	follow   func(ctx context.Context) error             // the taps here go by what was agreed on
}

const (
	// forgetting is for how long packets may go by rules that a switch has no more. Open vSwitch looks through its cache twice a second.
	forgetting = 500 * time.Millisecond
	renewEvery = switches.Lifetime / 3
	retryEvery = 10 * time.Second
)

// step does what can be done now towards these rules. It is called about once a second.
func (h *handover) step(ctx context.Context, now time.Time, a around, want switches.Rules) error {
	passed := now.Sub(h.since)
	mayAsk := h.trouble == nil || passed >= retryEvery
	if h.has == nil && mayAsk || h.has != nil && len(h.has.Rules) > 0 && !reflect.DeepEqual(*h.has, want) {
		h.informed = false
		if h.replace(ctx, now, a, switches.Rules{}); h.trouble == nil {
			return nil
		}
	}
	if h.has != nil && !h.informed && passed < forgetting {
		return nil
	}
	var missed error
	if !h.informed {
		missed = a.inform(ctx, a.heard)
		h.informed = missed == nil && h.has != nil // else the switches may go on with it
	}
	if err := a.follow(ctx); err != nil {
		return err
	}
	switch {
	case h.has == nil: // it is tried again
	case len(want.Rules) == 0:
		h.trouble = nil
	case len(h.has.Rules) == 0 && mayAsk || passed >= renewEvery:
		h.give(ctx, now, a, want)
	}
	if err := errors.Join(h.trouble, missed); err != nil {
		return fmt.Errorf("new flows may take an indirect path: %w", err)
	}
	return nil
}

// give has the switches send flows by these rules for some time.
func (h *handover) give(ctx context.Context, now time.Time, a around, want switches.Rules) {
	h.since = now
	if len(h.has.Rules) == 0 {
		if h.trouble = a.switches.Check(ctx, want); h.trouble != nil {
			return
		}
	}
	for _, member := range a.others {
		if h.trouble = a.inform(ctx, member); h.trouble != nil {
			return
		}
	}
	h.replace(ctx, now, a, want)
}

func (h *handover) replace(ctx context.Context, now time.Time, a around, r switches.Rules) {
	h.since, h.has = now, &r
	if h.trouble = a.switches.Replace(ctx, a.group, r); h.trouble != nil {
		h.has = nil
	}
}
