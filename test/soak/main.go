// Command soak runs what needs minutes, real time or luck, for as long as it is told: the
// campaigns, the tests with the build tag soak, fuzzing, and the race detector. It goes on
// after a failure, and ends with a table and the command that replays each failure.
//
// Each result on an unmodified working tree is written to results.txt, and the jobs that passed longest ago run first.
// With -once, it runs every job that has not passed on the current code once, so the same command continues after an
// interruption and retries the failures. Several soaks can share a working tree. With -release, it does the same for
// the fixed list in release.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"time"
)

func main() {
	long := flag.Duration("for", 30*time.Minute, "how long to go on")
	out := flag.String("out", "out/soak", "directory for the output of what failed")
	only := flag.String("only", "", "a regular expression: run only the jobs whose names it matches")
	once := flag.Bool("once", false, "run each job once, unless it has passed on this code; ignores -for")
	again := flag.Bool("again", false, "with -once, also run the jobs that have passed on this code")
	release := flag.Bool("release", false, "run the jobs of the release check; implies -once")
	since := flag.String("since", "", "with -once, also omit the jobs that have passed at this commit or later")
	page := flag.Bool("page", false, "run no job, and only update "+statusPage+" from the record")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	s := &soak{tree: ".", out: *out, to: os.Stdout, again: *again, release: *release, since: *since}
	var err error
	if !*page {
		err = run(ctx, s, *only, *once || *release, *long)
	}
	if err := errors.Join(err, s.tree.updateStatusPage()); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, s *soak, only string, once bool, long time.Duration) error {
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
	s.suite = slices.Concat(all, releaseOnlyJobs(all))
	if s.release {
		if all, err = releaseJobs(s.suite); err != nil {
			return err
		}
	}
	for _, j := range all {
		if match.MatchString(j.name) {
			s.jobs = append(s.jobs, j)
		}
	}
	if len(s.jobs) == 0 {
		return fmt.Errorf("none of %d jobs is called %q", len(all), only)
	}
	if s.release {
		return s.checkRelease(ctx)
	}
	if once {
		return s.once(ctx)
	}
	if err := s.order(ctx, long); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, long)
	defer cancel()
	return s.run(ctx)
}
