package main

import (
	"context"
	"slices"
	"strings"
)

// procedure is a job from the manual.
type procedure struct {
	name     string
	weight   int // how often it occurs in each round of the sequence
	kind     workKind
	variants []string
	// run performs the job, and records the expected result in the model. The caller waits for that result.
	run action
}

type action func(c *cluster, ctx context.Context, g *guest, variant string) error

// roles select a host by what it does for the step's guest.
var roles = []string{"primary", "backup", "other"}

// workKind says whether a procedure must leave each guest a bootable copy on a second host at every moment.
type workKind bool

const (
	planned workKind = true
	// unplanned procedures cut a host's power, start a new timeline, end a protection, or involve the previous release.
	unplanned workKind = false
)

var procedures = []procedure{
	{"move", 3, planned, []string{"backup", "other"}, (*cluster).move},
	{"drain", 2, planned, roles[:2], (*cluster).drain},
	{"restart", 1, planned, roles[:2], (*cluster).restart},
	{"power-off", 3, unplanned, []string{"primary", "primary", "backup"}, (*cluster).powerOff},
	{"stop-start", 2, planned, []string{"hamgr", "virsh", "force"}, (*cluster).stopAndStart},
	{"start-elsewhere", 1, unplanned, nil, (*cluster).startElsewhere},
	{"slow-stop", 1, planned, nil, (*cluster).stopSlowly},
	{"reboot", 1, planned, roles, (*cluster).reboot},
	{"console", 1, planned, roles, (*cluster).console},
	{"mode", 3, planned, []string{"buffer", "restart", "checkpoint"}, (*cluster).changeMode},
	{"solo", 1, planned, nil, (*cluster).solo},
	{"resize", 2, planned, append([]string{"virsh"}, roles...), (*cluster).resize},
	{"edit", 2, planned, []string{"only", "move"}, (*cluster).edit},
	{"attach", 3, planned, scopes, (*cluster).attach},
	{"detach", 2, planned, scopes, (*cluster).detach},
	{"backup", 3, planned, []string{"incremental", "incremental", "full"}, (*cluster).backUp},
	{"prune", 1, planned, []string{"1", "2"}, (*cluster).prune},
	{"restore", 1, unplanned, roles, (*cluster).restore},
	{"rollback", 1, unplanned, roles, (*cluster).rollBack},
	{"rewire", 1, unplanned, roles, (*cluster).rewire},
	{"reprotect", 2, unplanned, []string{"in-place", "move-disks"}, (*cluster).reprotect},
	{"move-disk", 2, unplanned, []string{volumePool, filePool}, (*cluster).moveDisk},
	{"cut-aside", 1, unplanned, nil, (*cluster).cutSetAside},
	{"cut-merge", 2, unplanned, slices.Concat(mergeStages, []string{"ended"}), onOverlay((*cluster).cutMerge)},
	{"cut-lent", 1, unplanned, nil, onOverlay((*cluster).cutLent)},
	{"take-name", 1, unplanned, nil, onOverlay((*cluster).takeName)},
	{"lose-base", 1, unplanned, []string{"delete", "overwrite"}, onOverlay((*cluster).loseBase)},
	{"snapshot-create", 1, unplanned, snapshotVariants, withSnapshots(0, (*cluster).createSnapshot)},
	{"snapshot-list", 1, unplanned, []string{"power-off", "restart"}, withSnapshots(1, (*cluster).listSnapshots)},
	{"snapshot-revert", 3, unplanned, snapshotVariants, withSnapshots(1, (*cluster).revertSnapshot)},
	{"snapshot-delete", 1, unplanned, snapshotVariants, withSnapshots(2, (*cluster).deleteSnapshot)},
	{"rejoin", 1, planned, roles, (*cluster).rejoin},
	{"downgrade", 1, unplanned, roles, (*cluster).downgrade},
	{"restore-state", 1, unplanned, []string{"old", "fresh"}, (*cluster).restoreState},
	{"replace-ca", 1, unplanned, roles, (*cluster).replaceCA},
	{"during-stop", 1, unplanned, disturbances, (*cluster).disturbStop},
	{"during-reboot", 1, unplanned, disturbances, (*cluster).disturbReboot},
	{"during-grow", 1, unplanned, disturbances, (*cluster).disturbGrow},
	{"during-rollback", 1, unplanned, disturbances, (*cluster).disturbRollback},
	{"during-backup", 1, unplanned, disturbances, (*cluster).disturbBackup},
}

// needThirdHost lists the procedures that keep the guests protected while one host is out of the cluster.
var needThirdHost = []string{"rejoin", "downgrade"}

type step struct {
	procedure
	guest   int // an index into cluster.guests
	variant string
}

func (s step) String() string {
	return strings.TrimSuffix(s.name+":"+guestName(s.guest)+":"+s.variant, ":")
}

// isPlanned reports whether the step is planned work. A disturbance is planned too, unless it is a power failure.
func (s step) isPlanned() bool {
	disturbed := strings.HasPrefix(s.name, "during-") && s.name != "during-rollback"
	return s.kind == planned || disturbed && s.variant != "power-off"
}
