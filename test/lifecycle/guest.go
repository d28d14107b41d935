package main

import (
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// guest is the model of one guest. An empty host, mode or boot ID means that any is acceptable; the next check then
// fills it in.
type guest struct {
	name, addr string
	number     int
	disks      []diskKind
	uefi       bool
	large      bool

	mode, savedMode core.Mode // savedMode is the one in stateFile
	host, backup    string
	nextBackup      string // the backup host that hamgr explain has predicted

	content
	mayLose  int    // the number of records that the current step may undo
	boot     string // the ID of the kernel's boot
	lastBoot string // at the last check
	backups  []backup
	data     dataDisks

	snapshots  snapshotTree
	copies     copyHistory
	userImages map[string][]string  // by host; hamgr must never delete them
	hangUp     func() client.Result // ends the client's connection; nil if there is none
}

// content is what a backup or a snapshot captures.
type content struct {
	records int // acknowledged as written to all disks
	size    int // of vda, in MiB
	memory  int // in the definition for the next start, in MiB
}

type backup struct {
	dir string
	content
	data       []dataDisk
	bridgeGone bool // its definition needs a bridge that no host has
}

func guestName(index int) string { return fmt.Sprint("g", index+1) }

// expectBoot allows the guest to lose its memory in the current step.
func (g *guest) expectBoot() error {
	g.boot = ""
	return g.disconnect()
}

// observe compares the guest's report with the model, and fills in what the model has left open.
func (g *guest) observe(s server.DiskState) error {
	switch {
	case s.Disks != len(g.disks) || s.Bad > 0:
		return fmt.Errorf("it has %d of %d disks, and %d bad blocks: %s", s.Disks, len(g.disks), s.Bad, s.Example)
	case s.Records > g.records || s.Records < g.records-g.mayLose:
		return fmt.Errorf("its disks have %d records, want %d", s.Records, g.records)
	case g.boot != "" && g.boot != s.Boot:
		return errors.New("it has rebooted")
	}
	g.records, g.mayLose, g.boot = s.Records, 0, s.Boot
	return nil
}
