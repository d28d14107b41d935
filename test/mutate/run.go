package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"
)

var errSurvivors = errors.New("the tests did not notice every mutation")

// run tries mutations until ctx ends. Their order is random, so that a short run samples the whole change.
func run(ctx context.Context, o *options, out io.Writer) error {
	all, err := findMutations(ctx, o)
	if err != nil {
		return err
	}
	rand.New(rand.NewPCG(o.seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	dir, err := os.MkdirTemp("", "m") // short, because tests create Unix sockets below it
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // Some tests access their files as another user.
		return err
	}

	quick := tester{dir: dir, tests: o.tests, skip: o.slow, limits: map[string]time.Duration{}}
	thorough := tester{dir: dir, tests: o.tests, limits: map[string]time.Duration{}}
	count, left := map[verdict]int{}, len(all)
	for _, m := range all {
		v, err := quick.try(ctx, m)
		if v == survived && o.slow != "" {
			v, err = thorough.try(ctx, m)
		}
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		if v != caught {
			fmt.Fprintf(out, "%s: %s\n", v, m)
		}
		count[v]++
		left--
		if v != invalid && count[caught]+count[survived]+count[timedOut] == o.count {
			break
		}
	}
	fmt.Fprintf(out, "%d mutations: %d caught, %d survived, %d timed out, %d did not compile, %d not tried\n",
		len(all), count[caught], count[survived], count[timedOut], count[invalid], left)
	switch {
	case count[survived] > 0:
		return errSurvivors
	case len(all) == 0:
		return errors.New("no changed line matches the selection")
	case count[caught]+count[timedOut] == 0:
		return errors.New("no mutation was tested; allow more time, or select fewer tests")
	}
	return nil
}
