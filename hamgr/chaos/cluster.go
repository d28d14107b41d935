package chaos

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Cluster is the part of hamgr's API that a campaign uses.
type Cluster interface {
	Status(ctx context.Context) (apiv1.Status, error)
	// IfDead predicts, for each host, what would happen to the guests if that host failed.
	IfDead(ctx context.Context) ([]core.HostDeath, error)
	// Host returns the guests that a fault on the host would affect, and its active fault. During a campaign, it also
	// claims the host.
	Host(ctx context.Context, node string) (apiv1.Chaos, error)
	// Release ends that claim.
	Release(ctx context.Context, node string) error
	// Begin asks a host to inject a fault into itself.
	Begin(ctx context.Context, node string, order apiv1.ChaosOrder) error
	// Move moves a guest to its backup host. With now, the guest continues from its last checkpoint.
	Move(ctx context.Context, guest string, now bool) error
	// Failovers returns the records of a guest's failovers.
	Failovers(ctx context.Context, guest string) ([]apiv1.Failover, error)
}

// API implements Cluster through a node's HTTP API.
type API struct {
	*client.Client
	Campaign string // the campaign's name; if it is empty, no host is claimed
}

// IfDead implements Cluster.
func (a API) IfDead(ctx context.Context) ([]core.HostDeath, error) {
	return client.Get[[]core.HostDeath](ctx, a.Client, "/v1/if-dead")
}

// Host implements Cluster.
func (a API) Host(ctx context.Context, node string) (h apiv1.Chaos, err error) {
	if a.Campaign == "" {
		err = a.Do(ctx, http.MethodGet, chaosPath(node), nil, &h)
	} else {
		err = a.Do(ctx, http.MethodPut, chaosPath(node), apiv1.ChaosClaim{Campaign: a.Campaign}, &h)
	}
	return h, err
}

// Release implements Cluster.
func (a API) Release(ctx context.Context, node string) error {
	return a.Do(ctx, http.MethodPut, chaosPath(node), apiv1.ChaosClaim{Campaign: a.Campaign, Over: true}, nil)
}

// Begin implements Cluster.
func (a API) Begin(ctx context.Context, node string, order apiv1.ChaosOrder) error {
	order.Campaign = a.Campaign
	return a.Do(ctx, http.MethodPost, chaosPath(node), order, nil)
}

// Move implements Cluster.
func (a API) Move(ctx context.Context, guest string, now bool) error {
	return a.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(guest)+"/failover",
		apiv1.FailoverRequest{Now: now}, nil)
}

// Failovers implements Cluster.
func (a API) Failovers(ctx context.Context, guest string) ([]apiv1.Failover, error) {
	return client.Get[[]apiv1.Failover](ctx, a.Client, "/v1/protections/"+url.PathEscape(guest)+"/failovers")
}

func chaosPath(node string) string { return "/v1/nodes/" + url.PathEscape(node) + "/chaos" }
