// Command lifecycle runs a random sequence of the manual's procedures on one long-lived cluster. It finds the faults
// that need a history, such as stored data that outlives the state that described it.
//
// Every step starts and ends with all hosts up and all guests protected. After each step, the cluster is compared with
// a model of what the guests have acknowledged (checks.go). To add a procedure, add a row to the table in steps.go.
// Some steps overlap two procedures (overlap.go), and planned work is also watched while it runs (package secondcopy).
//
// The seed determines the guests and the steps. Steps refer to hosts by their role for a guest, so any part of a
// sequence can be replayed with -replay.
//
// Start with steps.go, and then read perform.go.
//
//	sequences   run.go, sequence.go, recovery.go
//	the lab     setup.go, create.go, hardware.go, commands.go
//	the model   cluster.go, guest.go, datadisks.go, copies.go, ownimages.go, snapshots.go
//	procedures  *jobs.go, membership.go, downgrade.go
//	checks      *checks.go, placement.go, plans.go, pools.go, finish.go
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/lab"
)

const (
	setupLimit = 10 * time.Minute
	stepLimit  = 10 * time.Minute
)

type options struct {
	seed          uint64
	steps, guests int
	replay, out   string
	keepGoing     bool
	pair          bool // two hosts and a witness
	patience      time.Duration
	large         large.Size // of g1; zero if it is small
	commit        string     // of the hamgr to test; empty for the current source
	previous      string     // the commit to which a host is downgraded
}

func main() {
	lab.Init()
	var o options
	flag.Uint64Var(&o.seed, "seed", rand.Uint64N(1e6), "seed for the guests and the steps")
	flag.IntVar(&o.steps, "steps", 60, "number of steps")
	flag.IntVar(&o.guests, "guests", 2, "number of guests, up to 9")
	flag.StringVar(&o.replay, "replay", "", "run these steps instead of random ones, as in move:g1:other,replace-ca")
	flag.StringVar(&o.out, "out", "out/lifecycle", "directory for the transcript, and the hosts' logs and disks")
	flag.BoolVar(&o.pair, "pair", false, "use two hosts and a witness, instead of four hosts")
	flag.BoolVar(&o.keepGoing, "keep-going", false, "continue after a failure, as long as all guests are protected")
	flag.DurationVar(&o.patience, "patience", 3*time.Minute, "time limit for each command and each expected state")
	flag.StringVar(&o.commit, "commit", "", "test the hamgr of this commit instead of the current source")
	flag.StringVar(&o.previous, "previous", release.Newest, "downgrade hosts to the hamgr of this commit")
	isLarge := flag.Bool("large", false, "make g1 a large guest, and extend the time limits by its size")
	largeMiB := large.MemoryFlag()
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if *isLarge {
		o.large, err = large.Fit(*largeMiB)
		o.patience += o.large.Allowance()
	}
	if err == nil {
		err = run(ctx, o)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "lifecycle:", err)
		os.Exit(1)
	}
}
