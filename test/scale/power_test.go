package scale

import (
	"errors"

	"github.com/hamgr/hamgr/hamgr/core"
)

// powerOff cuts a host's power. Guests with a replica resume elsewhere, and the other guests lose their flows.
func (w *world) powerOff(h *host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	h.dead.Store(true)
	for _, n := range networks {
		must(w.T, down("to-"+n+"-"+h.name))
	}
	s := w.managers.State()
	for _, g := range w.guests {
		if w.hosts[g.at] != h || g.router == nil {
			continue
		}
		g.router.Unplug()
		if p := s.Protections[g.name]; p.Phase == core.Protected && p.Primary == h.name {
			w.say("%s goes on at %s", g.name, p.Backup)
			continue
		}
		must(w.T, w.lose(g))
	}
	h.stop()
	w.mu.Unlock() // The host's pending calls need the lock.
	h.work.Wait()
	w.mu.Lock()
	for _, g := range w.guests {
		if t := g.taps[h.name]; t != nil {
			must(w.T, t.Close())
			delete(g.taps, h.name)
		}
	}
	w.managers.silence(h.name, true)
}

// lose stops a guest as if its power was cut.
func (w *world) lose(g *guest) error {
	flows, err := g.router.Flows()
	if err != nil {
		return err
	}
	w.say("%s loses %d flows", g.name, len(flows))
	w.lost = append(w.lost, flows...)
	for _, other := range w.guests {
		if other != g && other.router != nil {
			err = errors.Join(err, other.router.Excuse(flows))
		}
	}
	return errors.Join(err, w.off(g))
}

// powerOn boots a host.
func (w *world) powerOn(h *host) {
	for _, n := range networks {
		must(w.T, up("to-"+n+"-"+h.name))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	h.dead.Store(false)
	w.managers.silence(h.name, false)
	h.begin()
}
