package core

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// Fault is something wrong with a guest that its phase does not show.
type Fault struct {
	Kind Kind   // the command that records the fault; for a stale replica, the command that boots it
	Host string // the host that needs attention
	Text string // a clause about the guest
}

// Faults lists the faults that the remarks of a guest record, the most serious first. It is the only place that
// interprets those remarks: Explain and the cluster's list of problems both use it.
func (p Protection) Faults(now time.Time) []Fault {
	list := append(p.copyFaults(),
		Fault{DisksOlder, p.Primary, p.OlderDisks},
		Fault{Degraded, p.Primary, p.Degraded},
		Fault{BootSpare, p.Spare.Node, p.SpareAdvice()},
		Fault{ProbeFailed, p.Primary, p.ProbeFailed},
		Fault{RehearsalFailed, p.Primary, p.RehearsalFailed},
		Fault{ReplicaMismatch, p.Primary, p.Mismatch},
		Fault{BackupFailed, p.Primary, p.Backups.Problem(now)},
		Fault{Together, p.Primary, p.Together},
		Fault{Start, p.Primary, p.startFailure()},
		Fault{SeedFailed, p.Seed.Host, p.Seed.Failure()},
		Fault{CopyOffFailed, p.Transfer.Host, p.Transfer.Failure()},
	)
	return slices.DeleteFunc(list, func(f Fault) bool { return f.Text == "" })
}

// copyFaults lists the other copies of the guest that have diverged or are running.
func (p Protection) copyFaults() (list []Fault) {
	if len(p.Diverged) > 0 {
		list = append(list, Fault{Diverged, p.Diverged[0], p.Divergence()})
	}
	for _, host := range p.Copies {
		text := fmt.Sprintf("a duplicate is running on %s, isolated from the network", host)
		if !slices.Contains(p.Diverged, host) { // a diverged copy may be the one to keep, with its memory
			text += "; stop it there with virsh destroy " + shell.Guest(p.Domain, p.UUID)
		}
		list = append(list, Fault{CopyFound, host, text})
	}
	return list
}

func describeFaults(list []Fault) (text string) {
	for i, f := range list {
		if i > 0 {
			text += "; "
		}
		text += f.Text
	}
	return text
}
