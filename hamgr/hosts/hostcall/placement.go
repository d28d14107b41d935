package hostcall

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
)

// placement implements the requests that find a backup host. They pass a guest's requirements on as raw JSON, so that
// a leader drops no fields between two hosts of a higher level.
type placement struct{ client Client }

// Needs implements hosts.Host.Needs.
func (p placement) Needs(ctx context.Context, name string, copyShared bool) (g apiv1.GuestNeeds, err error) {
	path := "/v1/agent/domains/" + url.PathEscape(name) + "/needs"
	if copyShared {
		path += "?copy-shared"
	}
	if err := p.client.Do(ctx, http.MethodGet, path, nil, &g.Sent); err != nil {
		return g, err
	}
	err = json.Unmarshal(g.Sent, &g)
	return g, err
}

// Assess implements hosts.Host.Assess.
func (p placement) Assess(ctx context.Context, g apiv1.GuestNeeds) (found finding.List, err error) {
	err = p.post(ctx, "/v1/agent/assessment", g, &found)
	return found, err
}

// post sends a guest's requirements.
func (p placement) post(ctx context.Context, path string, g apiv1.GuestNeeds, response any) error {
	if g.Try {
		path += "?try"
	}
	if g.Sent != nil {
		return p.client.Do(ctx, http.MethodPost, path, g.Sent, response)
	}
	return p.client.Do(ctx, http.MethodPost, path, g, response)
}
