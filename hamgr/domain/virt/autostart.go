package virt

import (
	"context"

	"libvirt.org/go/libvirt"
)

// SetAutostart sets whether libvirt starts a domain when the host boots. Errors: ErrNoDomain.
func (h *Host) SetAutostart(ctx context.Context, name string, on bool) error {
	return h.WithDomain(ctx, name, "set autostart of", func(d *libvirt.Domain) error { return d.SetAutostart(on) })
}

// StartSettings reports whether a domain lacks a persistent definition, and whether libvirt starts it when the host
// boots. Errors: ErrNoDomain.
func (h *Host) StartSettings(ctx context.Context, name string) (transient, autostart bool, err error) {
	type settings struct{ transient, autostart bool }
	op := "read the autostart setting of " + name
	s, err := queryDomain(ctx, h, name, op, alwaysRetry, func(d *libvirt.Domain) (settings, error) {
		persistent, err := d.IsPersistent()
		if err != nil {
			return settings{}, err
		}
		autostart, err := d.GetAutostart()
		return settings{!persistent, autostart}, err
	})
	return s.transient, s.autostart, err
}
