package virt

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"
)

// WithNamedDomain looks up a domain on a connection, runs f, and frees the domain. Errors: ErrNoDomain.
func WithNamedDomain(c *libvirt.Connect, name string, f func(*libvirt.Domain) error) error {
	return withDomainOf(c, name, describing("guest "+name, f))
}

// withDomainOf is WithNamedDomain, but does not add the guest's name to the errors of f.
func withDomainOf(c *libvirt.Connect, name string, f func(*libvirt.Domain) error) error {
	d, err := c.LookupDomainByName(name)
	if HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return fmt.Errorf("%w: %q", ErrNoDomain, name)
	}
	if err != nil {
		return fmt.Errorf("look up %s: %w", name, withoutCodes(err))
	}
	defer d.Free()

	return withoutCodes(f(d))
}

// ForEachDomain calls f for each domain that matches the filter, and stops at the first error. 0 matches all domains.
// It skips a domain that disappears meanwhile.
func ForEachDomain(c *libvirt.Connect, filter libvirt.ConnectListAllDomainsFlags, f func(*libvirt.Domain) error) error {
	all, err := c.ListAllDomains(filter)
	if err != nil {
		return fmt.Errorf("list the domains: %w", withoutCodes(err))
	}
	defer func() {
		for i := range all {
			all[i].Free()
		}
	}()

	for i := range all {
		if err := f(&all[i]); err != nil && !HasCode(err, libvirt.ERR_NO_DOMAIN) {
			return withoutCodes(err)
		}
	}
	return nil
}

// CollectDomains returns the results of f for the domains that match the filter. f returns false to skip a domain, for
// example one that has stopped since it was listed.
func CollectDomains[T any](ctx context.Context, h *Host, filter libvirt.ConnectListAllDomainsFlags,
	f func(*libvirt.Domain) (result T, ok bool),
) ([]T, error) {
	return Query(ctx, h, "list the domains", func(c *libvirt.Connect) (results []T, err error) {
		err = ForEachDomain(c, filter, func(d *libvirt.Domain) error {
			if result, ok := f(d); ok {
				results = append(results, result)
			}
			return nil
		})
		return results, err
	})
}
