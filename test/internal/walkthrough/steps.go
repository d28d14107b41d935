package main

import (
	"context"
	"errors"
	"slices"
)

// step supplies what the page's text says about one code block.
type step struct {
	section       string
	hosts         []string // where an sh block runs
	before, after func(*user, context.Context) error
}

// steps contains one entry for each code block that readManual returns.
var steps = []step{
	{section: "Prepare the hosts", hosts: hosts, before: (*user).copyPackage, after: (*user).adaptSettings},
	{section: "Prepare the hosts", hosts: hosts},
	{section: "Create the cluster", after: (*user).checkHosts},
	{section: "Create a guest", hosts: hosts[:1]},
	{section: "Create a guest", hosts: hosts[:1], before: (*user).createKey},
	{section: "Create a guest", hosts: hosts[:1]},
	{section: "Protect the guest", after: (*user).logIn},
	{section: "Fail over", before: (*user).cutPower, after: (*user).checkSession},
	{section: "One host of three is down", after: (*user).lookAround},
	{section: "One host of three is down", before: (*user).restorePower, after: (*user).checkSession},
}

// checkSteps returns an error if a page has changed so that the steps no longer fit its blocks.
func checkSteps(blocks []block) error {
	fits := func(s step, b block) bool {
		hasPrompts := slices.ContainsFunc(b.commands, func(c command) bool { return c.host != "" })
		return s.section == b.section && hasPrompts == (s.hosts == nil)
	}
	if !slices.EqualFunc(steps, blocks, fits) {
		return errors.New("the code blocks of docs/walkthrough.md or docs/outage.md have changed; " +
			"update test/internal/walkthrough/steps.go")
	}
	return nil
}

func (s step) run(ctx context.Context, u *user, b block) error {
	if s.before != nil {
		if err := s.before(u, ctx); err != nil {
			return err
		}
	}

	for _, c := range b.commands {
		where := s.hosts
		if c.host != "" {
			where = []string{c.host}
		}
		for _, host := range where {
			if err := u.enter(ctx, host, c); err != nil {
				return err
			}
		}
	}

	if s.after == nil {
		return nil
	}
	return s.after(u, ctx)
}
