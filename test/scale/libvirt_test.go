package scale

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// noProcess is a process ID that does not exist, because these tests do not measure a guest's CPU load.
const noProcess = 1 << 30

// Inspect describes a guest as libvirt would.
func (h *host) Inspect(_ context.Context, name string) (virt.Info, error) {
	h.world.mu.Lock()
	defer h.world.mu.Unlock()
	if h.dead.Load() {
		return virt.Info{}, errDead
	}
	for _, g := range h.world.guests {
		if g.name != name {
			continue
		}
		here, t := h.world.hosts[g.at] == h, g.taps[h.name]
		i := virt.Info{Name: name, UUID: g.uuid, State: "shut off"}
		switch {
		case here && g.router != nil && t != nil:
			i.State, i.PID, i.NICs = "running", noProcess, g.nics(t)
		case !here && t != nil:
			i.State, i.PID, i.NICs = "waiting", noProcess, g.nics(t)
		case !here:
			continue
		}
		return i, nil
	}
	return virt.Info{}, virt.ErrNoDomain
}

// Running lists the guests that run on the host.
func (h *host) Running(context.Context) (names []string, err error) {
	h.world.mu.Lock()
	defer h.world.mu.Unlock()
	for _, g := range h.world.guests {
		if g.router != nil && h.world.hosts[g.at] == h {
			names = append(names, g.name)
		}
	}
	return names, nil
}

// StartPrepared starts a guest, and connects it to the network only after prepare has returned.
func (h *host) StartPrepared(_ context.Context, name string, prepare func(virt.Info) error) error {
	w := h.world
	w.mu.Lock()
	g := w.guest(name)
	err := w.open(g, h.name)
	t := g.taps[h.name]
	w.mu.Unlock()
	if err == nil {
		err = prepare(virt.Info{Name: name, UUID: g.uuid, State: "paused", PID: noProcess, NICs: g.nics(t)})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if h.dead.Load() {
		return errDead
	}
	if err != nil {
		return err
	}
	return w.boot(g, t)
}

// AnnounceItself does nothing, because these guests have no virtio drivers.
func (h *host) AnnounceItself(context.Context, string) error { return nil }

// Shutdown shuts a guest down, like its power button.
func (h *host) Shutdown(_ context.Context, name string) error {
	w := h.world
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.guest(name)
	if h.dead.Load() || g.router == nil {
		return errDead
	}
	return w.off(g)
}
