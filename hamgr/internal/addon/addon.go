// Package addon is how the API of any node is joined to what hosts do besides protecting guests: scale groups and network functions. It has no goroutines.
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

// AddOn is what the API has of one. A host runs its loop beside the agent, and asks it before the agent about its names.
type AddOn interface {
	// Routes adds the requests that people make about it. least: the users who may; does: what it takes, what it answers, and what has happened then.
	Routes(s Server, add func(pattern string, least apiv1.Role, h http.Handler, does string))
	Metrics(s core.State, here hosts.Host, gauge Gauge, counter Counter)
	// Where chooses among the hosts that run something of a name; nil: it is a guest.
	Where(s core.State, name string, running []Found) (*Found, error)
	// Order completes the order to protect something that is no guest.
	Order(q apiv1.ProtectRequest, d apiv1.DomainInfo, p *core.Protection) error
}

// Found is what a host has under a name.
type Found struct {
	Node string
	Info apiv1.DomainInfo
	Err  error // it has nothing, or could not say
}

// Handler does a request's work; in is its body.
type Handler = func(r *http.Request, in json.RawMessage) (any, error)

// Taking is a Handler of requests with a body of one type.
func Taking[T any](h func(*http.Request, T) (any, error)) Handler {
	return func(r *http.Request, in json.RawMessage) (any, error) {
		var q T
		if err := json.Unmarshal(in, &q); err != nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "the request: %v", err)
		}
		return h(r, q)
	}
}

// Server is what the API does for handlers.
type Server struct {
	Answer, OnLeader func(Handler) http.HandlerFunc // run one here, or on the leader

	State  func() core.State
	Agree  func(ctx context.Context, c core.Command) error // on the leader
	ByUser func(r *http.Request) string                    // the cause of what somebody orders

	Find    func(ctx context.Context, s core.State, name string) (host string, d apiv1.DomainInfo, err error) // a guest that runs
	Ask     func(ctx context.Context, s core.State, name string) (all []Found, skipped []string)              // what hosts have of that name
	Reached func(s core.State, names []string) []string                                                       // those of some hosts that can be
	Host    func(name string) hosts.Host
}

// Gauge and Counter give metrics their values.
type (
	Gauge   = func(d *prometheus.Desc, v float64, labels ...string)
	Counter = func(d *prometheus.Desc, v uint64, labels ...string)
)

// Desc describes a metric.
func Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("hamgr_"+name, help, labels, nil)
}
