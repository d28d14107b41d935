package backup

import (
	"context"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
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
