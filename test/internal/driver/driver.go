// Package driver operates a running lab for the test suites. It runs scripts on hosts, waits for the cluster, fails
// hosts and collects logs. Each suite keeps its own checks, and passes its own time limits.
package driver

import (
	"context"
	"os/exec"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Host is the part of a lab.Host that the driver uses.
type Host interface {
	Command(ctx context.Context, args ...string) *exec.Cmd
	Exec(ctx context.Context, args ...string) (string, error)
	PowerOff() (time.Time, error)
}

// Lab describes the lab that a Driver operates.
type Lab struct {
	// Nodes lists the hosts that run hamgr.
	Nodes []string
	// Host returns a host by its name.
	Host func(name string) Host
	// Status returns the cluster's status as one host reports it.
	Status func(ctx context.Context, host string) (apiv1.Status, error)
	// LogDir contains a directory of logs for each host.
	LogDir string
	// Slowdown multiplies the time limits and polling intervals of all waits. It is 1 for containers.
	Slowdown int
}

// Driver operates one lab. It is safe for concurrent use.
type Driver struct {
	lab Lab
}

// New returns a driver for a lab.
func New(lab Lab) *Driver {
	return &Driver{lab: lab}
}
