package backup

import (
	"context"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// report tells the cluster the result, so that it raises or clears the alarm. An interruption is not a failure.
func (j *backupJob) report(cmd *cobra.Command, path string, failure error) {
	if failure != nil && cmd.Context().Err() != nil {
		return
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
	if err := j.Client().ReportBackup(ctx, j.guest, r); err != nil && failure == nil {
		j.warn("the cluster has not recorded this backup, so its backup alarm may be wrong: %v", err)
	}
}

// nodeName returns this host's name in the cluster, or an empty string if the daemon does not respond.
func (j *backupJob) nodeName(ctx context.Context) string {
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	status, _ := j.Client().Status(ctx)
	return status.Node
}

// cleanupContext returns a context for a last request that must be made even if the command was interrupted.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	const limit = 10 * time.Second
	return context.WithTimeout(context.WithoutCancel(ctx), limit)
}
