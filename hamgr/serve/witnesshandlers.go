package serve

import (
	"context"
	"io"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/netcheck"
)

// witnessHandlers implements the host requests that a witness answers.
type witnessHandlers struct{ cfg config.Config }

// newWitnessHandlers returns the hosts.Host of a witness. Requests about a particular guest fail.
func newWitnessHandlers(cfg config.Config, network *netcheck.Network) hosts.Host {
	err := apiv1.Failure(apiv1.CodeNotFound, "specify a host; see hamgr node list",
		"%s is a witness, and has no guests", cfg.Node)
	return hosts.Failing(err).With(witnessHandlers{cfg}, network)
}

func (witnessHandlers) Guests(context.Context) ([]apiv1.HostGuest, error) { return nil, nil }

func (witnessHandlers) Sightings(context.Context) ([]core.GuestReport, error) { return nil, nil }

func (witnessHandlers) Failovers(string) ([]apiv1.Failover, error) { return nil, nil }

func (witnessHandlers) ServeFunction(_ string, conn io.ReadWriteCloser) error { return conn.Close() }
