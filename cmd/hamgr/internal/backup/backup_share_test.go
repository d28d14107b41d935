package backup

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coreos/go-systemd/v22/unit"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// fireTimer runs a host's timer, and records the result as core.noteBackup does. It returns the guest's history.
func (h *scheduleHost) fireTimer(node string) core.BackupHistory {
	h.status.Node = node
	args := []string{"--url", h.url, "backup", "--all", h.dir, "--once-per", "24h", "--keep-last", "1"}
	run(h.Context(), args, io.Discard, io.Discard)
	r, history := h.lastReport(), &h.status.Protections[1].Backups
	if history.Failed = r.Error; r.Error == "" {
		history.Newest = core.BackupPlace{Node: r.Node, Path: r.Path}
	}
	return *history
}

// No host has mounted the share, for example because the NAS came up last after a power cut.
func TestSecondHostDoesNotHideAnUnmountedShare(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	h.fireTimer("h1")
	var history core.BackupHistory
	for _, node := range []string{"h1", "h2"} { // h2 takes over, because h1 has failed.
		check.Must(t, os.RemoveAll(h.dir))
		history = h.fireTimer(node)
	}
	if history.Failed == "" {
		t.Error("the alarm is over, although the backup is beside the share")
	}
}

// The owner has swapped the backup disk, or has moved the backups to tape.
func TestBackupsRecoverOnANewDisk(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	check.Must(t, os.RemoveAll(h.fireTimer("h1").Newest.Path))
	var history core.BackupHistory
	for range 5 {
		history = h.fireTimer("h1")
	}
	if kept, _ := filepath.Glob(h.dir + "/web1-*"); len(kept) > 1 || history.Failed != "" {
		t.Errorf("got %d backups with --keep-last 1, and the failure %q", len(kept), history.Failed)
	}
}

func TestMissingBackupIsReportedOnce(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	h.fireTimer("h1")
	check.Must(t, os.RemoveAll(h.dir))
	if got := h.fireTimer("h1").Failed; !strings.Contains(got, "no longer finds the previous backup") {
		t.Errorf("got the alarm %q, want the missing backup", got)
	}
	h.wantWritten(map[string]bool{"web1": false})
	if got := h.fireTimer("h1").Failed; got != "" {
		t.Errorf("got the alarm %q in the second night, want none", got)
	}
}

func TestHostsMayHaveDirectoriesOfTheirOwn(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	h.fireTimer("h1")
	check.Must(t, os.RemoveAll(h.dir))
	if got := h.fireTimer("h2").Failed; got != "" {
		t.Errorf("got the alarm %q, want none", got)
	}
}

func TestAlarmLastsWhileAKnownShareIsNotMounted(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	defer func(dirs []string) { mountUnitDirs = dirs }(mountUnitDirs)
	mountUnitDirs = []string{t.TempDir()}
	share := filepath.Dir(h.dir)
	for _, point := range []string{share, "/proc"} {
		check.Must(t, os.WriteFile(filepath.Join(mountUnitDirs[0], unit.UnitNamePathEscape(point)+".mount"), nil,
			0o600))
	}
	if got := missingMount("/proc/backups"); got != "" {
		t.Errorf("got %q for a file system that is mounted", got)
	}

	h.fireTimer("h1")
	check.Must(t, os.RemoveAll(h.dir))
	for _, node := range []string{"h2", "h1", "h1"} {
		if got := h.fireTimer(node).Failed; !strings.Contains(got, share+" is not mounted") {
			t.Errorf("got the alarm %q on %s, want the share", got, node)
		}
	}
	if kept, _ := filepath.Glob(h.dir + "/web1-*"); len(kept) != 1 {
		t.Errorf("got %d backups beside the share, want 1", len(kept))
	}
}

func TestBackupBesideAnUnmountedShareIsReported(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	newest := &h.status.Protections[1].Backups.Newest
	*newest = core.BackupPlace{Node: "h1", Path: h.dir + "/web1-20200101T000000Z"}
	h.want(1, "backup --all DIR --once-per 24h", "web1 is backed up in", "no longer finds the previous backup")
	if h.wantWritten(map[string]bool{"web1": false}); h.lastReport().Error == "" {
		t.Error("got a report of success, want one that raises the alarm")
	}
	newest.Node = "h2" // That host has a directory of its own.
	h.want(0, "backup --all DIR --once-per 24h")
	h.wantWritten(map[string]bool{"web1": true})
}

func TestNewerBackupElsewhereIsNamed(t *testing.T) {
	h := newBackupHost(t)
	h.want(0, "backup web1 DIR")
	h.status.Protections[0].Backups.Newest = core.BackupPlace{Node: "h3", Path: h.dir + "/web1-20990101T000000Z"}
	const warning = "web1-20990101T000000Z on h3"
	h.want(0, "backup list web1 DIR", warning)
	h.want(0, "backup prune web1 DIR --keep-last 1", warning)
	h.want(4, "rollback web1 DIR --yes --disks DIR", warning)
}
