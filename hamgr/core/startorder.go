package core

import (
	"fmt"
	"slices"
	"strings"
)

// A guest can be set to start after other guests, its dependencies. Every such wait has a limit, so a guest that is
// able to run always starts eventually.

// StartOrder sorts guests so that each follows its dependencies, and otherwise keeps their order. The result omits
// dependencies that are not in guests. A circular dependency is an error.
func StartOrder(guests []string, after func(guest string) []string) (sorted []string, err error) {
	done := map[string]bool{}
	var visit func(path []string) error
	visit = func(path []string) error {
		guest := path[len(path)-1]
		if first := slices.Index(path, guest); first < len(path)-1 {
			return fmt.Errorf("the start order has a circular dependency: %s", strings.Join(path[first:], " after "))
		}
		if done[guest] {
			return nil
		}
		for _, other := range after(guest) {
			if err := visit(append(path, other)); err != nil {
				return err
			}
		}
		done[guest] = true
		if slices.Contains(guests, guest) {
			sorted = append(sorted, guest)
		}
		return nil
	}

	for _, guest := range guests {
		if err := visit([]string{guest}); err != nil {
			return nil, err
		}
	}
	return sorted, nil
}

// CheckStartOrder returns an error if p's dependencies would create a cycle.
func (s State) CheckStartOrder(p Protection) error {
	_, err := StartOrder([]string{p.Domain}, func(guest string) []string {
		if guest == p.Domain {
			return p.After
		}
		return s.Protections[guest].After
	})
	return err
}

func checkStartOrder(s State, p Protection) error {
	if err := s.CheckStartOrder(p); err != nil {
		return fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	return nil
}
