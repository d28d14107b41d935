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

// KeepCopy makes a guest with diverged disks continue from the copy on host. The switch continues in the background.
func (c *Client) KeepCopy(ctx context.Context, domain, host string) (p core.Protection, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(domain)+"/keep", apiv1.KeepRequest{Host: host}, &p)
	return p, err
}

// Disks says from which files a guest of any node ran last. With q it changes what its next start takes.
func (c *Client) Disks(ctx context.Context, domain string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return guestDisks.ask(ctx, c, domain, "", q)
}

// DisksHere is Disks for a guest of the node that is asked.
func (c *Client) DisksHere(ctx context.Context, domain string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return guestDisks.ask(ctx, c, domain, "?here", q)
}

var guestDisks = guestPart[apiv1.DisksRequest, apiv1.GuestDisks]{command: "disks", path: "/disks", to: "look at the disks of"}

// MoveDisks begins that for a guest of any node, or says how far it is.
func (c *Client) MoveDisks(ctx context.Context, domain string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return diskMove.ask(ctx, c, domain, "", &q)
}

// MoveDisksHere is MoveDisks for a guest of the node that is asked.
func (c *Client) MoveDisksHere(ctx context.Context, domain string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return diskMove.ask(ctx, c, domain, "?here", &q)
}

var diskMove = guestPart[apiv1.DiskMoveRequest, apiv1.DiskMove]{command: "disks", path: "/disk-move", to: "move the disks of"}

// Domain asks the node for a domain of its own, once it has seen to what the state of that index asks of it.
func (c *Client) Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error) {
	return Get[apiv1.DomainInfo](ctx, c, fmt.Sprintf("/v1/agent/domains/%s?index=%d", url.PathEscape(name), index))
}

// ErrCannotCheckPlan means that the leader runs an older version, or that the caller has read-only access.
var ErrCannotCheckPlan = errors.New("the cluster cannot check the plan")

// CheckPlanStep returns the error with which a step would fail now. It changes nothing. Errors: ErrCannotCheckPlan.
func (c *Client) CheckPlanStep(ctx context.Context, step apiv1.PlanStep) (result apiv1.PlanStepResult, err error) {
	const path = "/v1/plan-check"
	err = c.Do(ctx, http.MethodPost, path, step, &result)
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		if e.Code == apiv1.CodeForbidden || e.Code == apiv1.CodeNotFound && strings.Contains(e.Message, "POST "+path) {
			return result, ErrCannotCheckPlan
		}
	}
	return result, err
}

// Rehearse returns when the rehearsal is done, or after some seconds. Ask again then, with its ID and its node.
func (c *Client) Rehearse(ctx context.Context, domain string, q apiv1.RehearsalRequest) (r apiv1.Rehearsal, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(domain)+"/rehearsal", q, &r)
	return r, err
}

// ScaleGroups asks for all.
func (c *Client) ScaleGroups(ctx context.Context) ([]apiv1.ScaleGroup, error) {
	return Get[[]apiv1.ScaleGroup](ctx, c, "/v1/scale-groups")
}

// ScaleGroup asks for one.
func (c *Client) ScaleGroup(ctx context.Context, name string) (apiv1.ScaleGroup, error) {
	return Get[apiv1.ScaleGroup](ctx, c, ScalePath(name))
}

// ScalePath is that of a scale group in the API.
func ScalePath(name string) string { return "/v1/scale-groups/" + url.PathEscape(name) }

// Snapshot begins one of a protected guest.
func (c *Client) Snapshot(ctx context.Context, domain string, q apiv1.SnapshotRequest) (s apiv1.Snapshot, err error) {
	return guestSnapshot.ask(ctx, c.withTimeout(q.Timeout()+snapshotMargin), domain, "", &q)
}

// SnapshotHere is Snapshot for a guest that runs on the node that is asked.
func (c *Client) SnapshotHere(ctx context.Context, domain string, q apiv1.SnapshotRequest) (s apiv1.Snapshot, err error) {
	return guestSnapshot.ask(ctx, c.withTimeout(q.Timeout()+snapshotMargin), domain, "?here", &q)
}

// snapshotMargin lets the server's timeout expire first, because its error is more specific.
const snapshotMargin = 5 * time.Second

// withTimeout returns a copy of the client whose calls may take longer.
func (c *Client) withTimeout(limit time.Duration) *Client {
	patient, transport := *c, *c.http
	transport.Timeout = limit
	patient.http = &transport
	return &patient
}

var guestSnapshot = guestPart[apiv1.SnapshotRequest, apiv1.Snapshot]{command: "backup", path: "/snapshots", to: "back up"}

// ReadSnapshot reads one that a node has; without a name, the node that is asked.
func (c *Client) ReadSnapshot(ctx context.Context, node, id string, q apiv1.SnapshotRead) (data apiv1.Octets, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/snapshots/"+url.PathEscape(id)+"?node="+url.QueryEscape(node), q, &data)
	return data, err
}

// ReportBackup records the result of a backup of a protected guest.
func (c *Client) ReportBackup(ctx context.Context, domain string, r apiv1.BackupReport) error {
	return c.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(domain)+"/backup-report", r, nil)
}

// Tune changes the definition of a guest of any node. Without q it says what that would change.
func (c *Client) Tune(ctx context.Context, domain string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return guestTuning.ask(ctx, c, domain, "", q)
}

// TuneHere is Tune for a guest of the node that is asked.
func (c *Client) TuneHere(ctx context.Context, domain string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return guestTuning.ask(ctx, c, domain, "?here", q)
}

var guestTuning = guestPart[apiv1.TuneRequest, apiv1.Tuning]{command: "tune", path: "/tuning", to: "tune"}

// Verify returns when the verification is done, or after a second. Ask again then, with its ID and its node.
func (c *Client) Verify(ctx context.Context, domain string, q apiv1.VerifyRequest) (v apiv1.Verification, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(domain)+"/verification", q, &v)
	return v, err
}
