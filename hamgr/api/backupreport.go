package api

import (
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/safetext"
)

// reportBackup records the result of a backup in the cluster state.
func (s *Server) reportBackup(r *http.Request, p core.Protection, q apiv1.BackupReport) (any, error) {
	overdueAfter := p.Backups.OverdueAfter
	if seconds := q.OverdueAfterS; seconds != nil {
		if *seconds < 0 || *seconds > int64(core.MaxOverdueAfter.Seconds()) {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "overdue_after_s must be between 0 and one year")
		}
		overdueAfter = time.Duration(*seconds) * time.Second
	}
	c := core.Command{
		Kind: core.BackupSucceeded, Domain: p.Domain, Generation: p.Generation, OverdueAfter: overdueAfter,
	}
	if q.Error != "" {
		c.Kind, c.Cause = core.BackupFailed, safetext.Line(q.Error, safetext.MaxCause)
	} else {
		c.BackupPlace = core.BackupPlace{Node: core.CleanText(q.Node), Path: safetext.Line(q.Path, maxPathLength)}
	}
	return nil, s.agree(r.Context(), c)
}

// reportBackupMismatch raises the alarm that only a clean verification ends. The last verification stays on record.
func (s *Server) reportBackupMismatch(r *http.Request, p core.Protection, q apiv1.BackupMismatch) (any, error) {
	if q.Cause == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "the cause is missing")
	}
	return nil, s.agree(r.Context(), core.Command{
		Kind: core.ReplicaMismatch, Domain: p.Domain, Generation: p.Generation, Verification: &p.Verified,
		Cause: safetext.Line(q.Cause, safetext.MaxCause),
	})
}
