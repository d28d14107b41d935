// Package addon defines how add-ons extend a node's API. The add-ons are scale groups and network functions. The
// package has no goroutines.
//
// Package serve wires the add-ons in. Their loops run next to the agent's, and they register routes and metrics through
// [AddOn]. Queries about a name go to network functions first, and then to the agent.
package addon

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// AddOn is the cluster-wide side of an add-on, which runs in the API server of every node. The per-host side runs next
// to the agent, and answers requests through hosts.Host.
type AddOn interface {
	// Routes calls add for each route of the add-on. least is the role that a user needs, and does is the description
	// for the API reference, in the format of the table in api/routes.go.
	Routes(s Server, add func(pattern string, least apiv1.Role, h http.Handler, does string))
	// Metrics reports the add-on's metrics for the local host.
	Metrics(s core.State, here hosts.Host, gauge Gauge, counter Counter)
	// Where chooses the active one among the hosts that run something with the given name. It returns nil if the name
	// does not belong to this add-on.
	Where(s core.State, name string, running []Found) (*Found, error)
	// Order completes the protection p if d describes something other than a guest.
	Order(q apiv1.ProtectRequest, d apiv1.DomainInfo, p *core.Protection) error
}

// Found is one host's response to a search for a name.
type Found struct {
	Node string
	Info apiv1.DomainInfo
	Err  error // set if the host has nothing with that name, or could not be asked
}

// Handler handles a request with the body in. It returns the response, which is encoded as JSON.
type Handler = func(r *http.Request, in json.RawMessage) (any, error)

// Taking returns a Handler that decodes the body into a T and calls h.
func Taking[T any](h func(*http.Request, T) (any, error)) Handler {
	return func(r *http.Request, in json.RawMessage) (any, error) {
		var q T
		if err := json.Unmarshal(in, &q); err != nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "the request: %v", err)
		}
		return h(r, q)
	}
}

// Server contains the functions of the API server that an add-on's handlers can use.
type Server struct {
	// Answer wraps a handler that runs on this node, and OnLeader one that runs on the leader.
	Answer, OnLeader func(Handler) http.HandlerFunc

	State  func() core.State                               // the last known cluster state
	Agree  func(ctx context.Context, c core.Command) error // proposes a command; only on the leader
	ByUser func(r *http.Request) string                    // names the requesting user, for an event's cause

	// Find locates a running guest.
	Find func(ctx context.Context, s core.State, name string) (host string, d apiv1.DomainInfo, err error)
	// Ask searches all reachable hosts for a name. skipped describes the hosts that were not asked.
	Ask func(ctx context.Context, s core.State, name string) (all []Found, skipped []string)
	// Reached returns those of the named hosts that are reachable.
	Reached func(s core.State, names []string) []string
	Host    func(name string) hosts.Host
}

// Gauge and Counter report the value of a metric.
type (
	Gauge   = func(d *prometheus.Desc, v float64, labels ...string)
	Counter = func(d *prometheus.Desc, v uint64, labels ...string)
)

// Desc describes a metric, and adds the prefix hamgr_ to its name.
func Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("hamgr_"+name, help, labels, nil)
}
