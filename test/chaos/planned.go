package main

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/test/internal/secondcopy"
	"github.com/hamgr/hamgr/test/lab"
)

// hostDrained is the fault that seeds disks.
const hostDrained = "host-drained"

// plannedWork lists the faults that must leave each guest a bootable copy on a second host at every moment.
var plannedWork = []string{hostDrained, "guest-balanced", "reboot", "shutdown"}

// watchPlannedWork checks that promise if a run consists of planned work. The returned function ends the check.
func (w *world) watchPlannedWork(ctx context.Context, steps []step) (end func() error) {
	unplanned := slices.ContainsFunc(steps, func(s step) bool { return !slices.Contains(plannedWork, s.Fault) })
	var guests []string
	for _, g := range w.guests {
		if g.records != nil && !unplanned {
			guests = append(guests, g.Name)
		}
	}
	var hosts []*lab.Host
	for _, name := range w.hosts() {
		hosts = append(hosts, w.Host(name))
	}
	return secondcopy.Watch(ctx, hosts, guests)
}
