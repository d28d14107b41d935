package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Drain moves all protected guests and replicas off a host. The work continues in the background.
func (c *Client) Drain(ctx context.Context, node string, q apiv1.DrainRequest) error {
	return c.Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/drain", q, nil)
}

// Undrain returns a host to service, which also cancels its drain.
func (c *Client) Undrain(ctx context.Context, node string) error {
	return c.Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/undrain", nil, nil)
}
