package client

import (
	"context"
	"net/url"
	"slices"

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

	// Mode, if not empty, checks the guest for that mode, even if it is protected. An older node causes an error.
	Mode core.Mode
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
	if o.Mode == "" {
		return c.checkGuest(ctx, domain, options)
	}
	rows, err := c.checkGuest(ctx, domain, options+"&mode="+url.QueryEscape(string(o.Mode)))
	if err == nil && !slices.ContainsFunc(rows, func(r apiv1.CheckResult) bool { return r.Name == apiv1.ModeRow }) {
		return nil, c.tooOld(ctx, "check a mode for")
	}
	return rows, err
}

func (c *Client) checkGuest(ctx context.Context, domain, options string) ([]apiv1.CheckResult, error) {
	rows, err := Get[[]apiv1.CheckResult](ctx, c, "/v1/check?domain="+url.QueryEscape(domain)+options)
	if err == nil && (len(rows) == 0 || rows[0].Name != apiv1.GuestRow(domain)) {
		return nil, c.tooOld(ctx, "check")
	}
	return rows, err
}
