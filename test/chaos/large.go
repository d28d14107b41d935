package main

import (
	"context"
	"strings"
)

// isLarge reports whether g is the large guest.
func (w *world) isLarge(g *guest) bool { return w.large.MemoryMiB > 0 && g == w.guests[0] }

func (g *guest) address() string {
	address, _, _ := strings.Cut(g.IP, "/")
	return address
}

// loadLarge restores the load of the large guest, which a reboot or a fault may have changed.
func (w *world) loadLarge(ctx context.Context, g *guest) error {
	if !w.isLarge(g) {
		return nil
	}
	return w.LoadLarge(ctx, g.address(), w.large)
}
