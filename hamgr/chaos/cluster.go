package chaos

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Cluster is what a campaign needs of hamgr.
type Cluster interface {
	Status(ctx context.Context) (apiv1.Status, error)
	// IfDead says what would become of guests if a host died.
	IfDead(ctx context.Context) ([]core.HostDeath, error)
	// Host says who would suffer there, and what is in force. For a campaign it claims the host, too.
	Host(ctx context.Context, node string) (apiv1.Chaos, error)
	// Release ends that claim.
	Release(ctx context.Context, node string) error
	// Begin has a host do a failure to itself.
	Begin(ctx context.Context, node string, order apiv1.ChaosOrder) error
	// Move has a guest go to its backup.
	Move(ctx context.Context, guest string, now bool) error
	Failovers(ctx context.Context, guest string) ([]apiv1.Failover, error)
}

// API is the cluster of a node's API.
type API struct {
	*client.Client
	Campaign string // its name; empty for who only looks
}

// IfDead is Cluster's.
func (a API) IfDead(ctx context.Context) ([]core.HostDeath, error) {
	return client.Get[[]core.HostDeath](ctx, a.Client, "/v1/if-dead")
}

// Host is Cluster's.
func (a API) Host(ctx context.Context, node string) (h apiv1.Chaos, err error) {
	if a.Campaign == "" {
		err = a.Do(ctx, http.MethodGet, chaosPath(node), nil, &h)
	} else {
		err = a.Do(ctx, http.MethodPut, chaosPath(node), apiv1.ChaosClaim{Campaign: a.Campaign}, &h)
	}
	return h, err
}

// Release is Cluster's.
func (a API) Release(ctx context.Context, node string) error {
	return a.Do(ctx, http.MethodPut, chaosPath(node), apiv1.ChaosClaim{Campaign: a.Campaign, Over: true}, nil)
}

// Begin is Cluster's.
func (a API) Begin(ctx context.Context, node string, order apiv1.ChaosOrder) error {
	order.Campaign = a.Campaign
	return a.Do(ctx, http.MethodPost, chaosPath(node), order, nil)
}

// Move is Cluster's.
func (a API) Move(ctx context.Context, guest string, now bool) error {
	return a.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(guest)+"/failover", apiv1.FailoverRequest{Now: now}, nil)
}

// Failovers is Cluster's.
func (a API) Failovers(ctx context.Context, guest string) ([]apiv1.Failover, error) {
	return client.Get[[]apiv1.Failover](ctx, a.Client, "/v1/protections/"+url.PathEscape(guest)+"/failovers")
}

func chaosPath(node string) string { return "/v1/nodes/" + url.PathEscape(node) + "/chaos" }
