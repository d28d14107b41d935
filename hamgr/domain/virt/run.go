package virt

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"libvirt.org/go/libvirt"
)

// Run identifies one lifetime of a guest's QEMU. The zero value means that the guest is off.
type Run struct {
	ID       string
	Started  time.Time
	Migrated bool // libvirt migrated the guest to this host, with its disks as they were on the source host
	Reverted bool // a revert to a snapshot is the last thing that changed the guest's state
}

// RunOf returns the current Run of a domain.
func RunOf(d *libvirt.Domain, name string) (Run, error) {
	state, err := stateOf(d)
	if err != nil || state.stopped() {
		return Run{}, err
	}
	pidFile, err := os.Stat(filepath.Join(runDir, pidFileName(name)))
	if err != nil { // libvirt removes the file when QEMU exits.
		return Run{}, nil
	}

	started := pidFile.ModTime()
	id := fmt.Sprint(QEMUPID(name), " ", started.UnixNano())
	return Run{
		ID: id, Started: started, Migrated: state.migrated(), Reverted: state.reasonName() == ReasonFromSnapshot,
	}, nil
}
