package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// These calls return once the cluster has accepted the request. The work continues in the background.

// Protect protects a guest. With keepRoom, it fails with apiv1.CodeNoRoom if the cluster would lose its N+1 capacity.
func (c *Client) Protect(ctx context.Context, q apiv1.ProtectRequest, keepRoom bool) (apiv1.Protected, error) {
	return send[apiv1.Protected](ctx, c, http.MethodPost, "/v1/protections"+flag("keep-room", keepRoom), q)
}

// Change changes a guest's policy. With keepProtectable, it refuses to suspend replication if that could not resume.
func (c *Client) Change(
	ctx context.Context, domain string, q apiv1.ChangeRequest, keepProtectable bool,
) (core.Protection, error) {
	path := protectionPath(domain) + flag("keep-protectable", keepProtectable)
	return send[core.Protection](ctx, c, http.MethodPatch, path, q)
}

// Unprotect ends a guest's protection. Without force, it fails if the replica may be the guest's last copy.
func (c *Client) Unprotect(ctx context.Context, domain string, force bool) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodDelete, protectionPath(domain)+flag("force", force), nil)
}

// Failover moves a guest, fails it over or starts it. With prefer, the destination becomes its preferred host.
func (c *Client) Failover(
	ctx context.Context, domain string, q apiv1.FailoverRequest, prefer bool,
) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodPost, protectionPath(domain)+"/failover"+flag("home", prefer), q)
}

// MoveOff starts the move of a guest that is off. prefer is as for Failover.
func (c *Client) MoveOff(ctx context.Context, domain, to string, prefer bool) (core.Protection, error) {
	path := protectionPath(domain) + "/move" + flag("home", prefer)
	return send[core.Protection](ctx, c, http.MethodPost, path, apiv1.FailoverRequest{To: to})
}

// CancelMove withdraws a move whose handover has not begun.
func (c *Client) CancelMove(ctx context.Context, domain string) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodDelete, protectionPath(domain)+"/failover", nil)
}

// CancelPower withdraws a pending stop or reboot.
func (c *Client) CancelPower(ctx context.Context, domain string) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodDelete, protectionPath(domain)+"/power", nil)
}

// flag returns a query string that consists of name, or "" if set is false.
func flag(name string, set bool) string {
	if set {
		return "?" + name
	}
	return ""
}

func protectionPath(domain string) string { return "/v1/protections/" + url.PathEscape(domain) }

// Snapshots lists libvirt's snapshots of a protected guest.
func (c *Client) Snapshots(ctx context.Context, domain string) (apiv1.GuestSnapshots, error) {
	return Get[apiv1.GuestSnapshots](ctx, c, protectionPath(domain)+"/snapshots")
}

// ChangeSnapshot creates a snapshot, reverts to one or deletes one. Except in a dry run, the guest must be off or solo on
// the host of its own images. Repeat the call with the ID of the response until it is done.
func (c *Client) ChangeSnapshot(ctx context.Context, domain string, q apiv1.SnapshotChangeRequest) (apiv1.SnapshotChange, error) {
	return send[apiv1.SnapshotChange](ctx, c, http.MethodPost, protectionPath(domain)+"/snapshots", q)
}
