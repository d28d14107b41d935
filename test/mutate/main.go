// Command mutate breaks the lines that have changed since a commit, one at a time, and lists the mutations that their
// package's tests do not notice. Its arguments limit it to some files or directories.
//
// The compiler reads each mutated file from a temporary directory (go test -overlay), so the working tree is never
// modified. Gremlins, the usual tool for this job, only replaces operators, and cannot find an untested flush.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/internal/release"
)

type options struct {
	since string
	paths []string
	match regexp.Regexp
	tests string
	slow  string
	seed  uint64
	count int
}

func main() {
	var o options
	limit := flag.Duration("for", 30*time.Minute, "time limit")
	flag.StringVar(&o.since, "since", release.Newest, "mutate the lines that have changed since this commit")
	flag.TextVar(&o.match, "match", regexp.MustCompile(""), "try only the mutations whose description matches")
	flag.StringVar(&o.tests, "run", "", "run only the tests that match")
	flag.StringVar(&o.slow, "slow", "", "run the tests that match only for mutations that the others miss")
	flag.Uint64Var(&o.seed, "seed", 1, "determines the order of the mutations")
	flag.IntVar(&o.count, "count", 0, "stop after this many mutations that compile; 0 tries all")
	flag.Parse()
	o.paths = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(ctx, *limit)
	err := run(ctx, &o, os.Stdout)
	cancel()
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
