package backup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/shell"
)

// report tells the cluster the result, so that it raises or clears the alarm. An interruption is not a failure.
func (j *backupJob) report(cmd *cobra.Command, path string, failure error) error {
	if failure != nil && cmd.Context().Err() != nil {
		return nil
	}
	var r apiv1.BackupReport
	if failure != nil {
		r.Error = failure.Error()
	} else {
		r.Node = j.nodeName(cmd.Context())
		r.Path, _ = filepath.Abs(path) // The place is only informational.
	}
	if cmd.Flags().Changed("overdue-after") {
		r.OverdueAfterS = new(int64(j.overdueAfter.Seconds()))
	}
	ctx, cancel := cleanupContext(cmd.Context())
	defer cancel()
	err := j.Client().ReportBackup(ctx, j.guest, r)
	if err != nil && failure == nil {
		j.warn("the cluster has not recorded this backup, so its backup alarm may be wrong: %v", err)
	}
	return err
}

func (j *backupJob) mismatchWarning(cause string) string {
	return fmt.Sprintf("earlier backups or the replica may be wrong, so nothing is pruned until hamgr verify %s "+
		"finds no difference: %s", shell.Arg(j.guest), cause)
}

func (j *backupJob) addWarning(r *backupResult, warning string) {
	r.Warnings = append(r.Warnings, warning)
	j.warn("%s", warning)
}

// noteMismatch warns that this backup or an earlier one has found a wrong bitmap, and makes sure of the alarm. If the
// cluster does not record it, as with a leader of an older release, the error raises the backup alarm instead.
func (j *backupJob) noteMismatch(ctx context.Context, r *backupResult) error {
	j.addWarning(r, j.mismatchWarning(r.Mismatch.Cause))
	if !r.lacksAlarm {
		return nil
	}
	if err := j.reportMismatch(ctx, r.Mismatch); err != nil {
		return fmt.Errorf("%s was backed up, but %s; run hamgr verify %s. The mismatch alarm could not be raised: %s",
			j.guest, printable(r.Mismatch.Cause), shell.Arg(j.guest), err.Error()) // Its code would mislead.
	}
	return nil
}

func (j *backupJob) reportMismatch(ctx context.Context, m archive.Mismatch) error {
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	return j.Client().ReportBackupMismatch(ctx, j.guest, apiv1.BackupMismatch{Cause: m.Cause})
}

// reportNoDirectory fails the backups of a timer that has not been configured. That raises their alarms, whereas a
// failed service alone is easily missed.
func (j *backupJob) reportNoDirectory(cmd *cobra.Command) error {
	service := "hamgr-backup@.service"
	if j.all {
		service = "hamgr-backup.service"
	}
	status, _ := j.localStatus(cmd.Context()) // After an error, only the service fails.
	failure := fmt.Errorf("the backup timer on %s has no directory; set DIRECTORY with systemctl edit %s",
		cmp.Or(status.Node, "this host"), service)
	for _, p := range status.Protections {
		one := *j
		one.guest = p.Domain
		if (j.all && p.Disks || p.Domain == j.guest) && one.report(cmd, "", failure) != nil {
			break
		}
	}
	return failure
}

// nodeName returns this host's name in the cluster, or an empty string if the daemon does not respond.
func (j *backupJob) nodeName(ctx context.Context) string {
	if j.node != "" {
		return j.node
	}
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	status, _ := j.localStatus(ctx)
	return status.Node
}

// localStatus returns the status without statistics, so that the timers of all hosts do not load the leader.
func (j *backupJob) localStatus(ctx context.Context) (apiv1.Status, error) {
	return client.Get[apiv1.Status](ctx, j.Client(), "/v1/status?local")
}

// cleanupContext returns a context for a last request that must be made even if the command was interrupted.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	const limit = 10 * time.Second
	return context.WithTimeout(context.WithoutCancel(ctx), limit)
}
