package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// agreed is one host's local copy of the cluster's state.
type agreed struct {
	Index       uint64
	Nodes       []core.Node
	Managers    []string
	Protections []core.Protection
	Unprotected []apiv1.Unprotected
	Events      []core.Event
	Users       []apiv1.User
}

func (b *Bed) agreed(ctx context.Context, host string) (a agreed, err error) {
	before, err := b.Status(ctx, host)
	if err != nil {
		return a, err
	}
	if a.Events, err = b.Events(ctx, host); err != nil {
		return a, err
	}
	if err = b.json(ctx, &a.Users, host, "user", "list", "-o", "json"); err != nil {
		return a, err
	}
	s, err := b.Status(ctx, host)
	if err == nil && s.Index != before.Index {
		err = fmt.Errorf("%s has index %d, and had %d before", host, s.Index, before.Index)
	}
	a.Index, a.Unprotected = s.Index, s.Unprotected
	for _, n := range s.Nodes {
		a.Nodes = append(a.Nodes, n.Node)
		if n.Manager {
			a.Managers = append(a.Managers, n.Name)
		}
	}
	for _, p := range s.Protections {
		if p.Phase == core.Solo { // The first release prints the stored reason, and later ones print this.
			p.Reason = core.State{Events: a.Events}.Because(p.Protection)
		}
		a.Protections = append(a.Protections, p.Protection)
	}
	return a, err
}

// SameState waits until all hosts report the same state, and returns an error with the difference if they do not. It
// compares only the JSON fields that knows accepts, because a newer hamgr may have more.
func (b *Bed) SameState(ctx context.Context, knows func(field string) bool, hosts ...string) error {
	for end := time.Now().Add(b.patience * 30 * time.Second); ; time.Sleep(b.patience * 100 * time.Millisecond) {
		err := b.differ(ctx, knows, hosts)
		if err == nil || time.Now().After(end) || ctx.Err() != nil {
			return err
		}
	}
}

func (b *Bed) differ(ctx context.Context, knows func(string) bool, hosts []string) error {
	var first any
	for i, host := range hosts {
		a, err := b.agreed(ctx, host)
		if err != nil {
			return err
		}
		text, err := json.Marshal(a)
		if err != nil {
			return err
		}
		var shown any
		if err := json.Unmarshal(text, &shown); err != nil {
			return err
		}
		shown = only(shown, knows)
		if i == 0 {
			first = shown
		} else if what := difference("", first, shown); what != "" {
			return fmt.Errorf("%s and %s have different states: %s", hosts[0], host, what)
		}
	}
	return nil
}
