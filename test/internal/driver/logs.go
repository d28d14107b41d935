package driver

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// saveJournal writes to /var/log/lab, which is the host's directory in Lab.LogDir.
const saveJournal = `{
hamgr status "$1"
hamgr events
journalctl -o short-precise
tail -n 40 /var/log/libvirt/qemu/*.log
} >/var/log/lab/journal 2>&1`

// SaveLogs saves a guest's status, the events, the system's journal and QEMU's logs in the file "journal" among each
// host's logs. It is meant for a test that has already failed, so it skips hosts that are off or broken.
func (d *Driver) SaveLogs(ctx context.Context, guest string) {
	for _, host := range d.lab.Nodes {
		_, _ = d.Run(ctx, host, saveJournal, guest)
	}
}

// DaemonLog returns the log of a host's daemon. It also works while the host is off.
func (d *Driver) DaemonLog(host string) (string, error) {
	log, err := os.ReadFile(filepath.Join(d.lab.LogDir, host, "hamgr.log"))
	if err != nil {
		return "", fmt.Errorf("read the daemon's log of %s: %w", host, err)
	}
	return string(log), nil
}
