package virt

import (
	"context"
	"fmt"
	"time"

	"libvirt.org/go/libvirt"
)

// This file has the ways to call libvirt. All except WithConnectionUnbounded have a time limit. The parameter op
// describes the call in error messages, which never contain libvirt's numeric codes.

const (
	// callTimeout limits one call. It is above the 30 s for which libvirt itself waits for a busy domain.
	callTimeout = 35 * time.Second
	// QueryTimeout is how long a quick query to QEMU may take.
	QueryTimeout = 3 * time.Second
	// PollInterval is how often the state of a QEMU is read while waiting for it to change.
	PollInterval = 5 * time.Millisecond
)

// Bounded runs a function that cannot be interrupted, such as a call into libvirt or I/O on a network file system. It
// stops waiting when ctx is done or after callTimeout; f then continues in the background until it returns.
func Bounded[T any](ctx context.Context, op string, f func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return await(ctx, "libvirt did not respond in time ("+op+")", f)
}

// await runs f in a goroutine and returns its result, or an error with the given message if ctx is done first.
func await[T any](ctx context.Context, timeoutMessage string, f func() (T, error)) (zero T, _ error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return value, withoutCodes(err)
	case <-ctx.Done():
		return zero, fmt.Errorf("%s: %w", timeoutMessage, context.Cause(ctx))
	}
}

// boundedCall is Bounded for a function without a result.
func boundedCall(ctx context.Context, op string, f func() error) error {
	_, err := Bounded(ctx, op, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// WithConnection runs f with a connection to libvirt. f must not wait for a QEMU, and must be idempotent, because it
// runs again if libvirtd restarts during the call.
func (h *Host) WithConnection(ctx context.Context, op string, f func(*libvirt.Connect) error) error {
	return boundedCall(ctx, op, func() error { return describeBare(op, h.WithConnectionUnbounded(f)) })
}

// WithConnectionUnbounded is WithConnection without a time limit for f. It is for callers that use Bounded themselves.
func (h *Host) WithConnectionUnbounded(f func(*libvirt.Connect) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if h.pool.quickCalls.Acquire(ctx, 1) != nil {
		return fmt.Errorf("libvirt %s has not responded to %d earlier calls", h.pool.uri, maxQuickCalls)
	}
	defer h.pool.quickCalls.Release(1)
	return h.pool.use(alwaysRetry, f)
}

// Query is WithConnection for a function with a result.
func Query[T any](ctx context.Context, h *Host, op string, f func(*libvirt.Connect) (T, error)) (T, error) {
	return Bounded(ctx, op, func() (result T, err error) {
		err = h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			result, err = f(c)
			return err
		})
		return result, describeBare(op, err)
	})
}

// WithDomain runs f, which may wait for the domain's QEMU, after all earlier calls to that QEMU have returned. f runs
// at most once. The domain's name is appended to op. Errors: ErrNoDomain.
func (h *Host) WithDomain(ctx context.Context, name, op string, f func(*libvirt.Domain) error) error {
	_, err := queryDomain(ctx, h, name, op+" "+name, neverRetry, func(d *libvirt.Domain) (struct{}, error) {
		return struct{}{}, f(d)
	})
	return err
}

// queryDomain is WithDomain for a function with a result. If libvirtd restarts while f runs, and canRetry returns true,
// f runs again.
func queryDomain[T any](ctx context.Context, h *Host, name, op string, canRetry func() bool,
	f func(*libvirt.Domain) (T, error),
) (zero T, _ error) {
	unlock, err := h.pool.lockQEMU(ctx, name)
	if err != nil {
		return zero, fmt.Errorf("%s: %w", op, err)
	}
	return Bounded(ctx, op, func() (T, error) {
		defer unlock()
		return runOnDomain(h, name, op, canRetry, f)
	})
}

// withDomainLong is WithDomain for a call whose duration grows with the guest; see patientCall. It does not add op to
// the errors of f.
func (h *Host) withDomainLong(ctx context.Context, name, op string, progress func() string,
	f func(*libvirt.Domain) error,
) error {
	unlock, err := h.pool.lockQEMU(ctx, name)
	if err != nil {
		return err
	}
	return patientCall(ctx, op+" "+name, progress, func() error {
		defer unlock()
		return h.pool.useDomain(name, neverRetry, f)
	})
}

// patientCall is boundedCall, but callTimeout starts again whenever the result of progress changes.
func patientCall(ctx context.Context, op string, progress func() string, f func() error) error {
	ctx, cancel := untilStalled(ctx, callTimeout, progress)
	defer cancel()
	_, err := await(ctx, "libvirt did not respond in time ("+op+")", func() (any, error) { return nil, f() })
	return err
}

// withDomainUnlocked is WithDomain for an idempotent f that does not wait for QEMU, except for its exit. It does not
// queue behind other calls, so it also works while the QEMU hangs.
func (h *Host) withDomainUnlocked(ctx context.Context, name, op string, f func(*libvirt.Domain) error) error {
	return patientCall(ctx, op+" "+name, qemuProgress(name), func() error {
		return h.pool.useDomain(name, alwaysRetry, describing(op+" "+name, f))
	})
}

// runOnDomain is useDomain for a function with a result. It puts op in front of the errors of f.
func runOnDomain[T any](h *Host, name, op string, canRetry func() bool,
	f func(*libvirt.Domain) (T, error),
) (result T, err error) {
	err = h.pool.useDomain(name, canRetry, describing(op, func(d *libvirt.Domain) (err error) {
		result, err = f(d)
		return err
	}))
	return result, err
}

// describing returns a function that calls f, and puts op in front of its error.
func describing(op string, f func(*libvirt.Domain) error) func(*libvirt.Domain) error {
	return func(d *libvirt.Domain) error {
		if err := f(d); err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
		return nil
	}
}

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
