package virt

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"libvirt.org/go/libvirt"
)

// run is a guest's QEMU and when it was started; empty: it is off.
type Run struct {
	ID       string
	Started  time.Time
	Migrated bool // from another host, with its disks as they were there
}

func RunOf(d *libvirt.Domain, name string) (Run, error) {
	state, reason, err := d.GetState()
	file := filepath.Join(pidDir, inPIDFile.Replace(name)+".pid")
	st, statErr := os.Stat(file)
	if err != nil || endedStates[state] || statErr != nil {
		return Run{}, err
	}
	return Run{fmt.Sprint(QEMUPID(name), " ", st.ModTime().UnixNano()), st.ModTime(), migrated(state, reason)}, nil
}
