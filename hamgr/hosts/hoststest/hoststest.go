// Package hoststest builds a hosts.Host from the methods of fakes.
package hoststest

import (
	"reflect"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// Local returns a Host for tests, which answers with the methods of the given fakes, as described for [With]. A
// request that no fake implements fails.
func Local(services ...any) hosts.Host {
	h := hosts.Failing(apiv1.Failure(apiv1.CodeFailed, "", "this node does not implement the request"))
	return With(h, services...)
}

// With returns a copy of h in which each request is answered by the first service that has a method of the same name.
// The other requests are unchanged. With panics if such a method has the wrong signature.
func With(h hosts.Host, services ...any) hosts.Host {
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
