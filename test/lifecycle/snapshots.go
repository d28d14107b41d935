package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// This file contains the model of a guest's snapshots. They outlast other steps, except those that may leave the guest
// without its present images. They never include data disks.

type snapshot struct {
	name, parent string
	content
	boot string // empty if it has no memory
}

// snapshotTree is the model of one guest's snapshots.
type snapshotTree struct {
	list     []snapshot // oldest first
	current  string
	made     int // the number of names that have been used
	host     string
	external bool
}

func (t *snapshotTree) newName() string {
	t.made++
	return fmt.Sprint("s", t.made)
}

func (t *snapshotTree) add(s snapshot) {
	s.parent = t.current
	t.list, t.current = append(t.list, s), s.name
}

func (t *snapshotTree) remove(gone snapshot) {
	t.list = slices.DeleteFunc(t.list, func(s snapshot) bool { return s.name == gone.name })
	for i := range t.list {
		if t.list[i].parent == gone.name {
			t.list[i].parent = gone.parent
		}
	}
	if t.current == gone.name {
		t.current = gone.parent
	}
}

// deletable returns the snapshots that libvirt is certain to delete. If external ones have branches, that is the newest.
func (t *snapshotTree) deletable() []snapshot {
	newest := len(t.list) - 1
	straight := t.current == t.list[newest].name
	for i, s := range t.list[1:] {
		straight = straight && s.parent == t.list[i].name
	}
	if t.external && !straight {
		return t.list[newest:]
	}
	return t.list
}

// observe compares the output of hamgr snapshot list with the model.
func (t *snapshotTree) observe(listed apiv1.GuestSnapshots) error {
	var want []apiv1.GuestSnapshot
	for _, s := range t.list {
		want = append(want, apiv1.GuestSnapshot{
			Name: s.name, Parent: s.parent, Current: s.name == t.current, External: t.external, Memory: s.boot != "",
		})
	}
	same := func(got, want apiv1.GuestSnapshot) bool {
		got.Time = time.Time{}
		return got == want
	}
	if !slices.EqualFunc(listed.Snapshots, want, same) || len(want) > 0 && listed.Node != t.host {
		return fmt.Errorf("it has the snapshots %+v on %s, want %+v on %s", listed.Snapshots, listed.Node, want, t.host)
	}
	return nil
}

// observeRevert is observe after a revert to s, and resets the model to s if the guest is there. Unless the command has
// succeeded, the guest may also have its present state, which must differ from s.
func (g *guest) observeRevert(state server.DiskState, s snapshot, succeeded bool) (reverted bool, err error) {
	switch reverted = state.Records == s.records; {
	case state.Records != state.MostRecords:
		return false, fmt.Errorf("its disks are a mixture with %d to %d records, want %d or %d on all",
			state.Records, state.MostRecords, s.records, g.records)
	case reverted:
		g.content, g.snapshots.current = s.content, s.name
	case succeeded:
		return false, fmt.Errorf("its disks have %d records, want the %d of the snapshot %s", state.Records, s.records, s.name)
	}
	return reverted, g.observe(state)
}

// snapshotObstacles has the disks for which the manual refuses a snapshot, by target. Each value is a word that the
// refusal must contain.
type snapshotObstacles map[string]string

// findObstacles examines a guest on the host of its images, and also reports whether it needs an external snapshot.
func findObstacles(disks []libvirtxml.DomainDisk, uefi bool) (found snapshotObstacles, external bool) {
	// The UEFI variables are in a raw file.
	external = uefi || slices.ContainsFunc(disks, func(d libvirtxml.DomainDisk) bool { return d.Driver.Type != "qcow2" })
	found = snapshotObstacles{}
	for _, d := range disks {
		switch target := d.Target.Dev; {
		case d.Source.File != nil && isCopy(d.Source.File.File):
			found[target] = "copy"
		case d.Source.Block != nil && external:
			found[target] = "device"
		case d.Source.Volume != nil && external:
			found[target] = "volume"
		}
	}
	return found, external
}

// observe checks the result of hamgr snapshot create. It must be a refusal that names an obstacle, and the alternative.
func (o snapshotObstacles) observe(refusal error) error {
	text := fmt.Sprint(refusal)
	for target, reason := range o {
		if strings.Contains(text, "disk "+target+" ") && strings.Contains(text, reason) && strings.Contains(text, "hamgr backup") {
			return nil
		}
	}
	return fmt.Errorf("got %s, want a refusal that names hamgr backup and one of %v", text, o)
}

// endsSnapshotsOf reports whether the step may keep a guest from returning to its present images.
func (s step) endsSnapshotsOf(guest int) bool {
	switch s.name {
	case "downgrade", "restore-state", "replace-ca":
		return true
	case "start-elsewhere", "restore", "rollback", "rewire", "during-rollback", "move-disk", "lose-base":
		return guest == s.guest
	}
	return guest == s.guest && s.variant == "move-disks"
}
