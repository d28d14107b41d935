package backup

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
)

// unitDir has the administrator's systemd units. Tests replace it.
var unitDir = "/etc/systemd/system"

// readMounts returns the mount table. Tests replace it.
var readMounts = storageid.ReadMounts

// runNightly backs up the guest, and then enables the package's timer for it on this host.
func (j *backupJob) runNightly(cmd *cobra.Command) (err error) {
	if _, err := exec.LookPath("systemctl"); err != nil {
		return apiv1.Failure(apiv1.CodeRefused, "schedule hamgr backup with --overdue-after in another way",
			"--nightly needs systemd: %v", err)
	}
	if j.dir, err = filepath.Abs(j.dir); err != nil {
		return err
	}
	if !cmd.Flags().Changed("overdue-after") {
		_ = cmd.Flags().Set("overdue-after", "36h") // The value is valid.
	}
	j.since = "last"
	r, err := j.createAndPrune(cmd)
	if err != nil {
		return j.printResult(r, err)
	}
	return j.printResult(r, j.enableTimer(cmd))
}

// enableTimer passes the directory and the flags of this command on to the guest's service.
func (j *backupJob) enableTimer(cmd *cobra.Command) error {
	var options []string
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "nightly" {
			options = append(options, "--"+f.Name+"="+f.Value.String())
		}
	})
	assign := func(name, value string) string {
		return "Environment=" + strings.ReplaceAll(strconv.Quote(name+"="+value), "%", "%%") + "\n"
	}
	name := "hamgr-backup@" + strings.ReplaceAll(unit.UnitNameEscape(j.guest), `\x2d`, "-")
	text := "[Service]\n" + assign("DIRECTORY", j.dir) + assign("OPTIONS", strings.Join(options, " "))
	if err := j.installTimer(cmd.Context(), name, text); err != nil {
		return fmt.Errorf("%s was backed up, but %s.timer could not be enabled: %w", j.guest, name, err)
	}
	fmt.Fprintf(j.ErrOut, "%s is backed up every night by %s.timer on this host\n", j.guest, name)
	j.warnIfLocal()
	return nil
}

// warnIfLocal warns unless the directory is known to be on a network file system.
func (j *backupJob) warnIfLocal() {
	dir, err := filepath.EvalSymlinks(j.dir)
	mounts, _ := readMounts() // After an error, no mount is found.
	if m := storageid.MountOf(mounts, dir); err == nil && m != nil && storageid.SharesFaults(m) {
		return
	}
	j.warn("the backups can be lost with this host; copy them outside the cluster, because %s seems to be local", j.dir)
}

// installTimer stores text as a drop-in for the service with the given name, and enables the timer of that name.
func (j *backupJob) installTimer(ctx context.Context, name, text string) error {
	dir := filepath.Join(unitDir, name+".service.d")
	if err := durable.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := durable.Replace(filepath.Join(dir, "nightly.conf"), []byte(text)); err != nil {
		return err
	}

	if err := j.RunCommand(ctx, []string{"systemctl", "--quiet", "daemon-reload"}); err != nil {
		return err
	}
	return j.RunCommand(ctx, []string{"systemctl", "--quiet", "enable", "--now", name + ".timer"})
}
