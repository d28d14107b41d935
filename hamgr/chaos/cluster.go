package chaos

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Cluster is what a campaign needs of hamgr.
type Cluster interface {
	Status(ctx context.Context) (client.Status, error)
	// IfDead says what would become of guests if a host died.
	IfDead(ctx context.Context) ([]core.HostDeath, error)
	// Host says who would suffer there, and what is in force. For a campaign it claims the host, too.
	Host(ctx context.Context, node string) (client.Chaos, error)
	// Release ends that claim.
	Release(ctx context.Context, node string) error
	// Begin has a host do a failure to itself.
	Begin(ctx context.Context, node string, order client.ChaosOrder) error
	// Move has a guest go to its backup.
	Move(ctx context.Context, guest string, now bool) error
	Failovers(ctx context.Context, guest string) ([]client.Failover, error)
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
func (a API) Host(ctx context.Context, node string) (h client.Chaos, err error) {
	if a.Campaign == "" {
		err = a.Do(ctx, http.MethodGet, chaosPath(node), nil, &h)
	} else {
		err = a.Do(ctx, http.MethodPut, chaosPath(node), client.ChaosClaim{Campaign: a.Campaign}, &h)
	}
	return h, err
}

// Release is Cluster's.
func (a API) Release(ctx context.Context, node string) error {
	return a.Do(ctx, http.MethodPut, chaosPath(node), client.ChaosClaim{Campaign: a.Campaign, Over: true}, nil)
}

// Begin is Cluster's.
func (a API) Begin(ctx context.Context, node string, order client.ChaosOrder) error {
	order.Campaign = a.Campaign
	return a.Do(ctx, http.MethodPost, chaosPath(node), order, nil)
}

// Move is Cluster's.
func (a API) Move(ctx context.Context, guest string, now bool) error {
	return a.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(guest)+"/failover", client.FailoverRequest{Now: now}, nil)
}

// Failovers is Cluster's.
func (a API) Failovers(ctx context.Context, guest string) ([]client.Failover, error) {
	return client.Get[[]client.Failover](ctx, a.Client, "/v1/protections/"+url.PathEscape(guest)+"/failovers")
}

func chaosPath(node string) string { return "/v1/nodes/" + url.PathEscape(node) + "/chaos" }
