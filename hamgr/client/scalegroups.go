package client

import (
	"context"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// ScaleGroups lists all scale groups.
func (c *Client) ScaleGroups(ctx context.Context) ([]apiv1.ScaleGroup, error) {
	return Get[[]apiv1.ScaleGroup](ctx, c, "/v1/scale-groups")
}

// ScaleGroup returns the scale group with the given name.
func (c *Client) ScaleGroup(ctx context.Context, name string) (apiv1.ScaleGroup, error) {
	return Get[apiv1.ScaleGroup](ctx, c, ScalePath(name))
}

// ScalePath returns the URL path of a scale group.
func ScalePath(name string) string { return "/v1/scale-groups/" + url.PathEscape(name) }
