package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

func (o options) sequence() (steps []step, err error) {
	if o.guests < 1 || o.guests > 9 || o.steps < 1 {
		return nil, errors.New("a run needs 1 to 9 guests and at least one step")
	}
	if o.replay == "" {
		return o.randomSteps(), nil
	}
	for text := range strings.SplitSeq(o.replay, ",") {
		s, err := parseStep(text, o.guests)
		if err != nil {
			return nil, fmt.Errorf("step %q: %w", text, err)
		}
		steps = append(steps, s)
	}
	return steps, nil
}

// randomSteps returns shuffled rounds of all procedures, so that even the rare ones occur in every long run.
func (o options) randomSteps() (steps []step) {
	random := rand.New(rand.NewPCG(o.seed, 0))
	var round []procedure
	for _, p := range procedures {
		if !o.pair || !slices.Contains(needThirdHost, p.name) {
			round = append(round, slices.Repeat([]procedure{p}, p.weight)...)
		}
	}
	for len(steps) < o.steps {
		for _, p := range shuffled(random, round) {
			s := step{procedure: p, guest: random.IntN(o.guests)}
			if len(p.variants) > 0 {
				s.variant = p.variants[random.IntN(len(p.variants))]
			}
			steps = append(steps, s)
		}
	}
	return steps[:o.steps]
}

func shuffled[T any](random *rand.Rand, list []T) (result []T) {
	for _, i := range random.Perm(len(list)) {
		result = append(result, list[i])
	}
	return result
}

// parseStep reads NAME[:GUEST[:VARIANT]]. The defaults are the first guest and the first variant.
func parseStep(text string, guests int) (step, error) {
	name, rest, _ := strings.Cut(text, ":")
	target, variant, _ := strings.Cut(rest, ":")
	i := slices.IndexFunc(procedures, func(p procedure) bool { return p.name == name })
	if i < 0 {
		return step{}, fmt.Errorf("unknown procedure %q", name)
	}
	s := step{procedure: procedures[i], variant: variant}
	if variant != "" && !slices.Contains(s.variants, variant) {
		return s, fmt.Errorf("unknown variant %q; %s has %q", variant, name, slices.Compact(slices.Clone(s.variants)))
	}
	if variant == "" && len(s.variants) > 0 {
		s.variant = s.variants[0]
	}
	for s.guest = range guests {
		if target == "" || target == guestName(s.guest) {
			return s, nil
		}
	}
	return s, fmt.Errorf("unknown guest %q", target)
}
