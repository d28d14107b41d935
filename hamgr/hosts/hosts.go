// Package hosts defines the requests that nodes make of each other. A caller uses a [Host] in the same way whether it
// stands for the local node or a remote one. Package rpc carries the requests over HTTP.
//
// # Adding a request
//
// Add a field to [Host]:
//
//	// Flows lists the flows of a scale group member on this host.
//	Flows func(ctx context.Context, name string) ([]steer.Known, error) `route:"GET /v1/agent/domains/{name}/flows"`
//
// Then write a method with the same name and signature in package agent, or in the relevant add-on. Package rpc derives
// the route and the remote call from the field, and "make reference" documents it. Tests fail if a request has no
// method, or if its arguments do not survive a remote call.
//
// Callers use Server.host in package api, or Host in the agent. A host with an older version returns the error code
// not-found. In tests, [Local] builds a host from the methods that a fake implements.
package hosts

import (
	"context"
	"reflect"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/hamgr/internal/hostcall"
	"github.com/hamgr/hamgr/internal/wait"
)

// QuickTimeout limits the remote calls that every status request makes, so that a hung host does not delay it.
const QuickTimeout = hostcall.QuickTimeout

// Local returns a Host that answers with the methods of the given services, as described for [Host.With]. A request
// that no service implements fails, except that Assess is derived from Differences.
func Local(services ...any) Host {
	h := Failing(apiv1.Failure(apiv1.CodeFailed, "", "this node does not implement the request"))
	differences := h.With(services...).Differences
	h.Assess = func(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
		return hostcall.FindingsOf(differences(ctx, g))
	}
	return h.With(services...)
}

// Failing returns a Host whose requests all return err. Those that have no error result return the zero value.
func Failing(err error) (h Host) {
	for field, request := range reflect.ValueOf(&h).Elem().Fields() {
		request.Set(reflect.MakeFunc(field.Type, func([]reflect.Value) (results []reflect.Value) {
			for t := range field.Type.Outs() {
				result := reflect.Zero(t)
				if t == reflect.TypeFor[error]() {
					result = reflect.ValueOf(&err).Elem()
				}
				results = append(results, result)
			}
			return results
		}))
	}
	return h
}

// With returns a copy of h in which each request is answered by the first service that has a method of the same name.
// The other requests are unchanged. With panics if such a method has the wrong signature.
func (h Host) With(services ...any) Host {
	for field, request := range reflect.ValueOf(&h).Elem().Fields() {
		for _, service := range services {
			if method := reflect.ValueOf(service).MethodByName(field.Name); method.IsValid() {
				request.Set(method)
				break
			}
		}
	}
	return h
}

// Ask calls ask for all names concurrently, and returns the answers by name. It omits the hosts for which ask fails,
// including those that are too old to know the request.
func Ask[T any](names []string, ask func(name string) (T, error)) map[string]T {
	answers, _ := wait.All(names, ask)
	return answers
}

// Refused converts the reason why a host cannot do something to an error with the code [apiv1.CodeRefused]. It keeps
// only the text, as a remote caller would receive nothing else. Refused(nil) is nil.
func Refused(why error) error {
	if why == nil {
		return nil
	}
	return apiv1.Failure(apiv1.CodeRefused, "", "%v", why)
}
