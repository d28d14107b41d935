// Command bench measures what the README promises: sections of figures, each from real
// runs in a lab, written to out/bench/<section>.json and shown as a table. A figure that
// could not be measured is an error. So are lost data, and a regression against the release.
//
// Start with section.go. Most files begin with the name of their section, such as overhead or failover.
//
//	labs and guests  guestlab.go, guestonhost.go, watchedguest.go, debian.go
//	statistics       numbers.go, interval.go
//	comparisons      release.go, labpairs.go, regression.go, target.go
//	results          figure.go, report.go, table.go, picture*.go
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/hamgr/hamgr/test/bench/annex"
	"github.com/hamgr/hamgr/test/internal/site"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// sections are all there are, in the order in which they run.
var sections = []section{
	sites,
	overhead, sustained, largeGuest, failover, uploadRecovery, hosts, scale, annexes, backups,
	incrementals, snapshots, plannedDrains, diskSpeed, ownersJobs,
}

func main() {
	lab.Init()
	annex.Init()
	site.Init()
	only := flag.String("only", "", "sections, separated by commas (default: all): "+strings.Join(names(), ", "))
	out := flag.String("out", "out/bench", "directory for results and logs")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := measure(ctx, *only, *out); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func names() (list []string) {
	for _, s := range sections {
		list = append(list, s.name)
	}
	return list
}

func measure(ctx context.Context, only, out string) error {
	wanted := names()
	if only != "" {
		wanted = strings.Split(only, ",")
	}
	for _, w := range wanted {
		if !slices.Contains(names(), w) {
			return fmt.Errorf("no section %q; there are %s", w, strings.Join(names(), ", "))
		}
	}
	var errs []error
	for _, s := range sections {
		if slices.Contains(wanted, s.name) {
			errs = append(errs, s.measure(ctx, out))
		}
		if errors.Is(errors.Join(errs...), testbed.ErrNoKVM) { // The other sections would fail, too.
			break
		}
	}
	return errors.Join(errs...)
}
