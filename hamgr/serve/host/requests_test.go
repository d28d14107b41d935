package host

import (
	"reflect"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/function/programs"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/hamgr/scale/members"
	"github.com/hamgr/hamgr/hamgr/serve/internal/guestnet"
)

// TestHostImplementsEveryRequest does the compiler's job for hosts.Local, which finds methods by name.
func TestHostImplementsEveryRequest(t *testing.T) {
	services := []any{&programs.Functions{}, &agent.Agent{}, &members.Members{}, &netcheck.Network{}, &guestnet.Monitor{}}
	hosts.Local(services...) // This panics if a method has the wrong signature.
	for request := range reflect.TypeFor[hosts.Host]().Fields() {
		implements := func(service any) bool { return reflect.ValueOf(service).MethodByName(request.Name).IsValid() }
		if !slices.ContainsFunc(services, implements) {
			t.Errorf("got no method for the request %s, want one on the agent or an add-on", request.Name)
		}
	}
}
