//go:build soak

package testbed

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
)

// TestBackupTimerSurvivesAHost enables the packaged timers on three hosts, and powers one of them off. Every guest gets
// exactly one backup, whether the hosts share the directory or not.
func TestBackupTimerSurvivesAHost(t *testing.T) {
	const localDir, sharedDir = "/var/log/lab/backups", SharedStorage + "/backups"
	t.Cleanup(endShared) // The lab has timers and more guests than other tests expect.
	b := use(t)
	must(t, image.BuildEcho(t.Context(), filepath.Join(b.Out, "guest")))
	guests := []string{"c1", "c2", "c3"}
	for i, name := range guests {
		must(t, b.Start(t.Context(), b.hosts[i], image.Guest{
			Name: name, Echo: true, MemoryMiB: image.EchoMiB, Disks: []image.Disk{{SizeMiB: 16}},
			MAC: fmt.Sprintf("52:54:00:78:01:%02x", 110+i), IP: fmt.Sprintf("10.78.0.%d/24", 110+i),
		}))
		tell(t, b, "h1", "protect", name)
	}
	for _, host := range b.hosts {
		enableBackupTimer(t, b, host, "hamgr-backup", localDir)
	}
	powerOff(t, b, "h3")
	survivors := b.hosts[:2]
	status := await(t, b, "all guests protected without h3", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return len(s.Protections) == len(guests) && !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool {
			return p.Phase != core.Protected || p.Primary == "h3" || p.Backup == "h3"
		})
	})
	if left := 24*time.Hour - time.Since(time.Now().Truncate(24*time.Hour)); left < 5*time.Minute {
		time.Sleep(left) // At midnight, another backup is due.
	}
	backupsOf := func(guest, dir string, hosts ...string) (list []string) {
		for _, host := range hosts {
			for _, path := range strings.Fields(saidOn(t, b, host, "ls -d "+dir+"/"+guest+"-* 2>/dev/null; true")) {
				list = append(list, "on "+host+" in "+path)
			}
		}
		return list
	}

	fireBackupTimer(t, b, "hamgr-backup", survivors...)
	must(t, b.Host("h3").Start()) // Its timer makes up for the missed night.
	b.repair(t)
	enableBackupTimer(t, b, "h3", "hamgr-backup", localDir)
	fireBackupTimer(t, b, "hamgr-backup", "h3")
	for _, p := range status.Protections {
		got := backupsOf(p.Domain, localDir, b.hosts...)
		if len(got) != 1 || !strings.HasPrefix(got[0], "on "+p.Backup) {
			t.Fatalf("%s has the backups %q, want one on %s", p.Domain, got, p.Backup)
		}
		if text := order(t, b, "h1", "status", p.Domain); !strings.Contains(text, got[0]) {
			t.Errorf("the status does not show the backup %s:\n%s", got[0], text)
		}
	}

	// The timer for one guest, with a shared directory that the host with the replica cannot write to.
	c1 := status.Protections[0]
	for _, host := range b.hosts {
		enableBackupTimer(t, b, host, "hamgr-backup@"+c1.Domain, sharedDir)
	}
	onHost(t, b, c1.Backup, "mkdir -p "+sharedDir+" && mount -t tmpfs -o ro none "+sharedDir)
	onHost(t, b, c1.Backup, "systemctl start hamgr-backup@"+c1.Domain+".timer")
	awaitOn(t, b, c1.Backup, "systemctl show -P ExecMainStatus hamgr-backup@"+c1.Domain+" | grep -qx 1")
	fireBackupTimer(t, b, "hamgr-backup@"+c1.Domain, c1.Primary, "h3")
	if got := backupsOf(c1.Domain, sharedDir, "h3"); len(got) != 1 {
		t.Errorf("%s has the shared backups %q, want one", c1.Domain, got)
	}
	await(t, b, "no backup alarm", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		p, err := s.Guest(c1.Domain)
		return err == nil && p.Backups.Failed == ""
	})
}

// enableBackupTimer installs and enables a packaged timer. Once it is started, it fires immediately instead of at night.
func enableBackupTimer(t *testing.T, b *Bed, host, unit, dir string) {
	t.Helper()
	const units = "/etc/systemd/system/"
	template := unit[:len("hamgr-backup")]
	if template != unit {
		template += "@"
	}
	for suffix, override := range map[string]string{
		".service": "Environment=DIRECTORY=" + dir,
		".timer":   "[Timer]\nOnCalendar=\nOnActiveSec=0\nRandomizedDelaySec=0\nAccuracySec=1s",
	} {
		text, err := packaged(t.Context(), template+suffix)
		must(t, err)
		text = strings.ReplaceAll(text, "/usr/bin/hamgr", "/opt/hamgr/bin/hamgr")
		onHost(t, b, host, "cat > "+units+template+suffix+" <<'END'\n"+text+override+"\nEND")
	}
	onHost(t, b, host, "systemctl daemon-reload && systemctl enable "+unit+".timer")
}

// fireBackupTimer starts a timer on several hosts, and waits until its service has succeeded on all of them.
func fireBackupTimer(t *testing.T, b *Bed, unit string, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		onHost(t, b, host, "systemctl start "+unit+".timer")
	}
	for _, host := range hosts {
		awaitOn(t, b, host, "systemctl show -P ExecMainCode "+unit+" | grep -qvx 0")
		t.Logf("%s:\n%s", host, saidOn(t, b, host, "journalctl -o cat -u "+unit+"; true"))
		onHost(t, b, host, "systemctl show -P Result "+unit+" | grep -x success")
	}
}
