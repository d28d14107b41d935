package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// KeepCopy makes a guest with diverged disks continue from the copy on host. The switch continues in the background.
func (c *Client) KeepCopy(ctx context.Context, domain, host string) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodPost, protectionPath(domain)+"/keep", apiv1.KeepRequest{Host: host})
}

// Disks returns the files that a guest on any host last ran from. With q, it chooses the files for the next start.
func (c *Client) Disks(ctx context.Context, domain string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return guestDisks.ask(ctx, c, domain, "", q)
}

// DisksHere is Disks for a guest on the responding host.
func (c *Client) DisksHere(ctx context.Context, domain string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return guestDisks.ask(ctx, c, domain, "?here", q)
}

var guestDisks = guestResource[apiv1.DisksRequest, apiv1.GuestDisks]{
	command: "disks", path: "/disks",
}

// UnusedDisks lists the images and copies on all hosts that no guest runs from. If domain is not empty, it lists only
// those of that guest.
func (c *Client) UnusedDisks(ctx context.Context, domain string) ([]apiv1.UnusedDisk, error) {
	return Get[[]apiv1.UnusedDisk](ctx, c, "/v1/unused-disks?domain="+url.QueryEscape(domain))
}

// LeftBehind lists the own images and the snapshots of protected guests. If domain or host is not empty, it lists only
// those of that guest or on that host.
func (c *Client) LeftBehind(ctx context.Context, domain, host string) ([]apiv1.LeftBehind, error) {
	return Get[[]apiv1.LeftBehind](ctx, c, "/v1/left-behind?"+url.Values{"domain": {domain}, "host": {host}}.Encode())
}

// MoveDisks starts moving the disks of a guest on any host out of disk_dir. Repeat the call with the ID of the response
// until the move is done.
func (c *Client) MoveDisks(ctx context.Context, domain string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return diskMove.ask(ctx, c, domain, "", &q)
}

// MoveDisksHere is MoveDisks for a guest on the responding host.
func (c *Client) MoveDisksHere(ctx context.Context, domain string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return diskMove.ask(ctx, c, domain, "?here", &q)
}

var diskMove = guestResource[apiv1.DiskMoveRequest, apiv1.DiskMove]{
	command: "disks", path: "/disk-move",
}

// Domain describes a guest on the responding host, after that host has acted on the log up to index.
func (c *Client) Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error) {
	return Get[apiv1.DomainInfo](ctx, c, fmt.Sprintf("/v1/agent/domains/%s?index=%d", url.PathEscape(name), index))
}

// Rehearse starts or follows a rehearsal. It returns when the rehearsal is done, or after a few seconds. In that case,
// repeat the call with the ID and the node of the response.
func (c *Client) Rehearse(ctx context.Context, domain string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error) {
	return send[apiv1.Rehearsal](ctx, c, http.MethodPost, protectionPath(domain)+"/rehearsal", q)
}

// Tune applies the tuning to the definition of a guest on any host. If q is nil, it only lists the changes.
func (c *Client) Tune(ctx context.Context, domain string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return guestTuning.ask(ctx, c, domain, "", q)
}

// TuneHere is Tune for a guest on the responding host.
func (c *Client) TuneHere(ctx context.Context, domain string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return guestTuning.ask(ctx, c, domain, "?here", q)
}

var guestTuning = guestResource[apiv1.TuneRequest, apiv1.Tuning]{command: "tune", path: "/tuning"}

// Verify starts or follows a verification. It returns when the verification is done, or after a second. In that case,
// repeat the call with the ID and the node of the response.
func (c *Client) Verify(ctx context.Context, domain string, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	return send[apiv1.Verification](ctx, c, http.MethodPost, protectionPath(domain)+"/verification", q)
}
