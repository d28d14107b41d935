package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// procedure is a job from the manual.
type procedure struct {
	name     string
	weight   int // how often it occurs in each round of the sequence
	variants []string
	// run performs the job, and records the expected result in the model. The caller waits for that result.
	run func(c *cluster, ctx context.Context, g *guest, variant string) error
}

// roles select a host by what it does for the step's guest.
var roles = []string{"primary", "backup", "other"}

var procedures = []procedure{
	{"move", 3, []string{"backup", "other"}, (*cluster).move},
	{"drain", 1, roles[:2], (*cluster).drain},
	{"power-off", 3, []string{"primary", "primary", "backup"}, (*cluster).powerOff},
	{"stop-start", 2, []string{"hamgr", "virsh", "force", "host-down"}, (*cluster).stopAndStart},
	{"reboot", 1, roles, (*cluster).reboot},
	{"console", 1, roles, (*cluster).console},
	{"mode", 3, []string{"buffer", "restart", "checkpoint"}, (*cluster).changeMode},
	{"solo", 1, nil, (*cluster).solo},
	{"resize", 2, append([]string{"virsh"}, roles...), (*cluster).resize},
	{"edit", 2, []string{"only", "move"}, (*cluster).edit},
	{"backup", 3, []string{"incremental", "incremental", "full"}, (*cluster).backUp},
	{"prune", 1, []string{"1", "2"}, (*cluster).prune},
	{"restore", 1, roles, (*cluster).restore},
	{"rollback", 1, roles, (*cluster).rollBack},
	{"reprotect", 2, []string{"in-place", "move-disks"}, (*cluster).reprotect},
	{"rejoin", 1, roles, (*cluster).rejoin},
	{"restore-state", 1, []string{"old", "fresh"}, (*cluster).restoreState},
	{"replace-ca", 1, roles, (*cluster).replaceCA},
}

type step struct {
	procedure
	guest   int // an index into cluster.guests
	variant string
}

func (s step) String() string {
	return strings.TrimSuffix(s.name+":"+guestName(s.guest)+":"+s.variant, ":")
}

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
		round = append(round, slices.Repeat([]procedure{p}, p.weight)...)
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
