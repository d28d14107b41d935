// Command soak runs what needs minutes, real time or luck, for as long as it is told: the
// campaigns, the tests with the build tag soak, fuzzing, and the race detector. It goes on
// after a failure, and ends with a table and the command that replays each failure.
//
// With -once, it runs every job once instead, the cheapest first. The results are kept in out/soak/once until all jobs
// have passed, so the same command continues after an interruption and retries the failures.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"
)

func main() {
	long := flag.Duration("for", 30*time.Minute, "how long to go on")
	out := flag.String("out", "out/soak", "directory for the output of what failed")
	only := flag.String("only", "", "a regular expression: run only the jobs whose names it matches")
	once := flag.Bool("once", false, "run every job once, continuing an unfinished pass; ignores -for")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *out, *only, *once, *long); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out, only string, once bool, long time.Duration) error {
	match, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	jobSize := thorough
	if once {
		jobSize = brief
	}
	all, err := jobs(".", jobSize)
	if err != nil {
		return err
	}
	s := soak{out: out, to: os.Stdout}
	for _, j := range all {
		if match.MatchString(j.name) {
			s.jobs = append(s.jobs, j)
		}
	}
	if len(s.jobs) == 0 {
		return fmt.Errorf("none of %d jobs is called %q", len(all), only)
	}
	if once {
		return s.pass(ctx, all)
	}
	ctx, cancel := context.WithTimeout(ctx, long)
	defer cancel()
	// A short soak gets to some jobs only: others each time.
	rand.Shuffle(len(s.jobs), func(i, j int) { s.jobs[i], s.jobs[j] = s.jobs[j], s.jobs[i] })
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	return s.run(ctx)
}
