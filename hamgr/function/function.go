// Package function has the network functions: programs that keep their state on two hosts by themselves, with package vnf. Here is what any node decides about
// them, also one without libvirt; programs/ is what hosts do for those that they have. It has no goroutines.
package function

import (
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/internal/addon"
)

// AddOn is what the API has of network functions.
type AddOn struct{}

// Routes are none: people order functions about as they do guests.
func (AddOn) Routes(addon.Server, func(string, apiv1.Role, http.Handler, string)) {}

// Where is the host where the function serves, of those on which its program runs. If it served on a host that does not answer, its state may be there.
func (AddOn) Where(st core.State, name string, running []addon.Found) (*addon.Found, error) {
	if len(running) == 0 || slices.ContainsFunc(running, func(f addon.Found) bool { return !f.Info.Function }) {
		return nil, nil // guests of one name
	}
	if i := slices.IndexFunc(running, func(f addon.Found) bool { return f.Info.Serves }); i >= 0 {
		return &running[i], nil
	}
	last, best := st.Ended[name], &running[0]
	if last.UUID != best.Info.UUID || st.Nodes[last.Primary].Name == "" {
		return best, nil
	}
	if i := slices.IndexFunc(running, func(f addon.Found) bool { return f.Node == last.Primary }); i >= 0 {
		return &running[i], nil
	}
	return best, apiv1.Failure(apiv1.CodeConflict, "start its program there, or run hamgr node remove "+last.Primary+" if that host is permanently down", "%s last ran on %s, where its program is not responding", name, last.Primary)
}

// Order is for a function. It is started anew where its state is lost: without hamgr its service would be, too.
func (AddOn) Order(q apiv1.ProtectRequest, d apiv1.DomainInfo, p *core.Protection) error {
	switch {
	case !d.Function:
		return nil
	case q.Mode != "" && q.Mode != core.Buffer || q.CopyShared:
		return apiv1.Failure(apiv1.CodeBadRequest, "omit --mode and --copy-shared", "%s is a network function, which replicates its own state", p.Domain)
	}
	if p.Function = true; p.OnLoss == "" {
		p.OnLoss = core.OnLossRestart
	}
	return nil
}

var (
	entriesDesc     = addon.Desc("function_entries", "Number of entries in the network function's replicated tables.", "domain")
	requestsDesc    = addon.Desc("function_requests_total", "Requests and packets that the network function has handled.", "domain")
	acknowledgeDesc = addon.Desc("function_acknowledge_seconds", "Time that the network function's latest response waited for the backup host.", "domain")
)

// Metrics are those of the functions that serve here.
func (AddOn) Metrics(_ core.State, here hosts.Host, gauge addon.Gauge, counter addon.Counter) {
	for name, x := range here.Stats() {
		if f := x.Function; f != nil {
			gauge(entriesDesc, float64(f.Entries), name)
			counter(requestsDesc, f.Turns, name)
			gauge(acknowledgeDesc, f.DelayMS/1000, name)
		}
	}
}
