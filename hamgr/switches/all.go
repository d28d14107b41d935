package switches

import (
	"context"
	"errors"
)

// All combines the switches between the clients and the members. Each of them receives the same rules.
type All []Switch

// Check returns the errors of all switches that cannot hold the rules.
func (a All) Check(ctx context.Context, r Rules) error {
	return a.each(func(s Switch) error { return s.Check(ctx, r) })
}

// Replace replaces the rules on every switch, even if some of them fail.
func (a All) Replace(ctx context.Context, group string, r Rules) error {
	return a.each(func(s Switch) error { return s.Replace(ctx, group, r) })
}

// Rules returns the group's rules from all switches.
func (a All) Rules(ctx context.Context, group string) (all Rules, err error) {
	err = a.each(func(s Switch) error {
		r, err := s.Rules(ctx, group)
		all.Rules, all.Own = append(all.Rules, r.Rules...), append(all.Own, r.Own...)
		return err
	})
	return all, err
}

// each calls do for every switch, and joins the errors.
func (a All) each(do func(Switch) error) (err error) {
	for _, s := range a {
		err = errors.Join(err, do(s))
	}
	return err
}
