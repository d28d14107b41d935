package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// CheckGuest lists what prevents the protection of a running guest on any host, and what slows its checkpoints.
func (c *Client) CheckGuest(ctx context.Context, domain string) ([]apiv1.CheckResult, error) {
	return c.checkGuest(ctx, domain, "")
}

// MeasureGuest is CheckGuest, but also measures an unprotected guest and predicts the overhead of protecting it.
func (c *Client) MeasureGuest(ctx context.Context, domain string) ([]apiv1.CheckResult, error) {
	return c.checkGuest(ctx, domain, "&measure")
}

// CheckOptions select what CheckGuestWith does for a guest that is not protected yet.
type CheckOptions struct {
	Measure    bool // as MeasureGuest
	CopyShared bool // check it as for apiv1.ProtectRequest.CopyShared; an older node ignores this
}

// CheckGuestWith is CheckGuest with options.
func (c *Client) CheckGuestWith(ctx context.Context, domain string, o CheckOptions) ([]apiv1.CheckResult, error) {
	options := ""
	if o.Measure {
		options += "&measure"
	}
	if o.CopyShared {
		options += "&copy-shared"
	}
	return c.checkGuest(ctx, domain, options)
}

func (c *Client) checkGuest(ctx context.Context, domain, options string) ([]apiv1.CheckResult, error) {
	rows, err := Get[[]apiv1.CheckResult](ctx, c, "/v1/check?domain="+url.QueryEscape(domain)+options)
	if err == nil && (len(rows) == 0 || rows[0].Name != apiv1.GuestRow(domain)) {
		return nil, c.tooOld(ctx, "check")
	}
	return rows, err
}

// guestResource is a route below /v1/guests/NAME, with requests of type Q and responses of type A.
type guestResource[Q, A any] struct {
	command string // the hamgr command that uses the resource, for error messages
	path    string // follows /v1/guests/NAME
	verb    string // completes "too old to ... a guest"
}

// ask posts q to the resource, or gets the resource if q is nil.
func (p guestResource[Q, A]) ask(ctx context.Context, c *Client, domain, query string, q *Q) (answer A, err error) {
	if domain == "" {
		return answer, apiv1.Failure(apiv1.CodeBadRequest, "use the name shown by virsh list",
			"%s: the guest's name is empty", p.command)
	}
	method := http.MethodGet
	if q != nil {
		method = http.MethodPost
	}
	err = c.Do(ctx, method, "/v1/guests/"+url.PathEscape(domain)+p.path+query, q, &answer)
	e, ok := errors.AsType[*apiv1.Error](err)
	if ok && e.Code == apiv1.CodeNotFound && strings.HasPrefix(e.Message, "there is no "+method) {
		err = c.tooOld(ctx, p.verb)
	}
	return answer, err
}

// tooOld returns the error for a node that does not know a request.
func (c *Client) tooOld(ctx context.Context, verb string) error {
	s, err := c.Status(ctx)
	if err != nil {
		return err
	}
	return apiv1.Failure(apiv1.CodeFailed, "upgrade hamgr on "+s.Node+" first",
		"hamgr on %s is too old to %s a guest", s.Node, verb)
}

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
	command: "disks", path: "/disks", verb: "look at the disks of",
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
	command: "disks", path: "/disk-move", verb: "move the disks of",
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

// withTimeout returns a copy of the client whose calls may take longer.
func (c *Client) withTimeout(limit time.Duration) *Client {
	copied, httpClient := *c, *c.http
	httpClient.Timeout = limit
	copied.http = &httpClient
	return &copied
}

var guestSnapshot = guestResource[apiv1.SnapshotRequest, apiv1.Snapshot]{
	command: "backup", path: "/snapshots", verb: "back up",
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

// ClaimBackup requests, renews or ends a host's claim to the scheduled backup of a guest.
func (c *Client) ClaimBackup(ctx context.Context, domain string, q apiv1.BackupClaimRequest) (apiv1.BackupTurn, error) {
	return send[apiv1.BackupTurn](ctx, c, http.MethodPost, protectionPath(domain)+"/backup-claim", q)
}

// Tune applies the tuning to the definition of a guest on any host. If q is nil, it only lists the changes.
func (c *Client) Tune(ctx context.Context, domain string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return guestTuning.ask(ctx, c, domain, "", q)
}

// TuneHere is Tune for a guest on the responding host.
func (c *Client) TuneHere(ctx context.Context, domain string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return guestTuning.ask(ctx, c, domain, "?here", q)
}

var guestTuning = guestResource[apiv1.TuneRequest, apiv1.Tuning]{command: "tune", path: "/tuning", verb: "tune"}

// Verify starts or follows a verification. It returns when the verification is done, or after a second. In that case,
// repeat the call with the ID and the node of the response.
func (c *Client) Verify(ctx context.Context, domain string, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	return send[apiv1.Verification](ctx, c, http.MethodPost, protectionPath(domain)+"/verification", q)
}

func protectionPath(domain string) string { return "/v1/protections/" + url.PathEscape(domain) }

// The calls from Protect to Undrain return once the cluster has accepted the request. The work continues in the background.

// Protect protects a guest. With keepRoom, it fails with apiv1.CodeNoRoom if the cluster would lose its N+1 capacity.
func (c *Client) Protect(ctx context.Context, q apiv1.ProtectRequest, keepRoom bool) (apiv1.Protected, error) {
	return send[apiv1.Protected](ctx, c, http.MethodPost, "/v1/protections"+flag("keep-room", keepRoom), q)
}

// Change changes a guest's policy. With keepProtectable, it refuses to suspend replication if that could not resume.
func (c *Client) Change(ctx context.Context, domain string, q apiv1.ChangeRequest, keepProtectable bool) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodPatch, protectionPath(domain)+flag("keep-protectable", keepProtectable), q)
}

// Unprotect ends a guest's protection. Without force, it fails if the replica may be the guest's last copy.
func (c *Client) Unprotect(ctx context.Context, domain string, force bool) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodDelete, protectionPath(domain)+flag("force", force), nil)
}

// Failover moves a guest, fails it over or starts it. With prefer, the destination becomes its preferred host.
func (c *Client) Failover(ctx context.Context, domain string, q apiv1.FailoverRequest, prefer bool) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodPost, protectionPath(domain)+"/failover"+flag("home", prefer), q)
}

// CancelMove withdraws a move whose handover has not begun.
func (c *Client) CancelMove(ctx context.Context, domain string) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodDelete, protectionPath(domain)+"/failover", nil)
}

// CancelPower withdraws a pending stop or reboot.
func (c *Client) CancelPower(ctx context.Context, domain string) (core.Protection, error) {
	return send[core.Protection](ctx, c, http.MethodDelete, protectionPath(domain)+"/power", nil)
}

// Drain moves all protected guests and replicas off a host.
func (c *Client) Drain(ctx context.Context, node string, q apiv1.DrainRequest) error {
	return c.Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/drain", q, nil)
}

// Undrain returns a host to service, which also cancels its drain.
func (c *Client) Undrain(ctx context.Context, node string) error {
	return c.Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/undrain", nil, nil)
}

// Plan predicts what planned work would do to each guest, and changes nothing. An older leader fails with apiv1.CodeNotFound.
func (c *Client) Plan(ctx context.Context, w apiv1.Work) ([]core.GuestPlan, error) {
	return send[[]core.GuestPlan](ctx, c, http.MethodPost, "/v1/plan", w)
}

func flag(name string, set bool) string {
	if set {
		return "?" + name
	}
	return ""
}
