package testbed

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// Status asks one host.
func (b *Bed) Status(ctx context.Context, host string) (s apiv1.Status, err error) {
	if b.ownKernels() {
		err = b.json(ctx, &s, host, "status", "-o", "json")
	} else {
		s, err = b.statusFromSocket(ctx, b.Host(host))
	}
	if s.Index == 0 { // A status from before the host's restart must not end a wait.
		s.Nodes, s.Protections = nil, nil
	}
	return s, err
}

// statusFromSocket calls the daemon directly. Starting hamgr status ten times a second would take half a core from the
// hosts, just while a test waits for them.
func (b *Bed) statusFromSocket(ctx context.Context, h *lab.Host) (apiv1.Status, error) {
	if state := h.State(); state != lab.StateRunning {
		return apiv1.Status{}, &lab.StateError{Host: h.Name, State: state}
	}
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	return client.NewSocketClient(fmt.Sprintf("/proc/%d/root%s", h.Pid(), config.Default().Socket)).Status(ctx)
}

// Events asks one host.
func (b *Bed) Events(ctx context.Context, host string) (e []core.Event, err error) {
	err = b.json(ctx, &e, host, "events", "-o", "json")
	return e, err
}
