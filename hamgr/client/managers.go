package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Managers lists the nodes that vote.
func (c *Client) Managers(ctx context.Context) (apiv1.Managers, error) {
	return Get[apiv1.Managers](ctx, c, "/v1/managers")
}

// AddManager gives a node a vote, and returns the new set of managers.
func (c *Client) AddManager(ctx context.Context, node string) (apiv1.Managers, error) {
	return send[apiv1.Managers](ctx, c, http.MethodPost, managerPath(node), nil)
}

// RemoveManager takes a node's vote away, and returns the new set of managers.
func (c *Client) RemoveManager(ctx context.Context, node string) (apiv1.Managers, error) {
	return send[apiv1.Managers](ctx, c, http.MethodDelete, managerPath(node), nil)
}

// ChooseManagers lets the cluster choose its managers automatically, until one is added or removed manually.
func (c *Client) ChooseManagers(ctx context.Context) (apiv1.Managers, error) {
	return send[apiv1.Managers](ctx, c, http.MethodPost, "/v1/managers", nil)
}

func managerPath(node string) string { return "/v1/managers/" + url.PathEscape(node) }
