package main

import "context"

// isLarge reports whether g is the large guest.
func (w *world) isLarge(g *guest) bool { return w.large.MemoryMiB > 0 && g == w.guests[0] }

// loadLarge restores the load of the large guest, which a reboot or a fault may have changed.
func (w *world) loadLarge(ctx context.Context, g *guest) error {
	if !w.isLarge(g) {
		return nil
	}
	return w.LoadLarge(ctx, g.address(), w.large)
}
