package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Snapshot takes a snapshot of a protected guest's disks.
func (c *Client) Snapshot(ctx context.Context, domain string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	return guestSnapshot.ask(ctx, c.withTimeout(q.Timeout()+snapshotMargin), domain, "", &q)
}

// SnapshotHere is Snapshot for a guest that runs on the responding host.
func (c *Client) SnapshotHere(
	ctx context.Context, domain string, q apiv1.SnapshotRequest,
) (apiv1.Snapshot, error) {
	return guestSnapshot.ask(ctx, c.withTimeout(q.Timeout()+snapshotMargin), domain, "?here", &q)
}

// snapshotMargin lets the server's timeout expire first, because its error is more specific.
const snapshotMargin = 5 * time.Second

var guestSnapshot = guestResource[apiv1.SnapshotRequest, apiv1.Snapshot]{
	command: "backup", path: "/snapshots",
}

// ReadSnapshot reads from a snapshot on the given node, or on the responding one if node is empty.
func (c *Client) ReadSnapshot(
	ctx context.Context, node, id string, q apiv1.SnapshotRead,
) (apiv1.Octets, error) {
	path := "/v1/snapshots/" + url.PathEscape(id) + "?node=" + url.QueryEscape(node)
	return send[apiv1.Octets](ctx, c, http.MethodPost, path, q)
}

// ReportBackup records the result of a backup of a protected guest.
func (c *Client) ReportBackup(ctx context.Context, domain string, r apiv1.BackupReport) error {
	return c.Do(ctx, http.MethodPost, protectionPath(domain)+"/backup-report", r, nil)
}

// ReportBackupMismatch raises the mismatch alarm of a protected guest. It fails if the leader is too old for that.
func (c *Client) ReportBackupMismatch(ctx context.Context, domain string, m apiv1.BackupMismatch) error {
	return c.Do(ctx, http.MethodPost, protectionPath(domain)+"/backup-mismatch", m, nil)
}

// ClaimBackup requests, renews or ends a host's claim to the scheduled backup of a guest.
func (c *Client) ClaimBackup(ctx context.Context, domain string, q apiv1.BackupClaimRequest) (apiv1.BackupTurn, error) {
	return send[apiv1.BackupTurn](ctx, c, http.MethodPost, protectionPath(domain)+"/backup-claim", q)
}

// ClaimBackups is ClaimBackup for many guests.
func (c *Client) ClaimBackups(ctx context.Context, q apiv1.BackupShareRequest) (apiv1.BackupShare, error) {
	return send[apiv1.BackupShare](ctx, c, http.MethodPost, "/v1/backup-claims", q)
}
