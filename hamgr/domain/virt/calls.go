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
	// StartTimeout limits the start of a QEMU, apart from the allocation of its memory. libvirt may have to create
	// a TPM and to compile an AppArmor profile several times, while other starts compete for the host.
	StartTimeout = time.Minute
	// SlowStartTimeout replaces it when a start is tried again. libvirt may be waiting for a name server or a directory,
	// and would miss the same limit every time.
	SlowStartTimeout = 5 * time.Minute
	// QueryTimeout is how long a quick query to QEMU may take.
	QueryTimeout = 3 * time.Second
	// PollInterval is how often the state of a QEMU is read while waiting for it to change.
	PollInterval = 5 * time.Millisecond
)

type startTimeoutKey struct{}

// WithStartTimeout returns a context in which limit replaces StartTimeout for the start of a defined domain.
func WithStartTimeout(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, startTimeoutKey{}, limit)
}

func startTimeout(ctx context.Context) time.Duration {
	if limit, set := ctx.Value(startTimeoutKey{}).(time.Duration); set {
		return limit
	}
	return StartTimeout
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
	return patientCall(ctx, op+" "+name, startTimeout(ctx), progress, func() error {
		defer unlock()
		return h.pool.useDomain(name, neverRetry, f)
	})
}

// withDomainUnlocked is WithDomain for an idempotent f that does not wait for QEMU, except for its exit. It does not
// queue behind other calls, so it also works while the QEMU hangs.
func (h *Host) withDomainUnlocked(ctx context.Context, name, op string, f func(*libvirt.Domain) error) error {
	return patientCall(ctx, op+" "+name, callTimeout, qemuProgress(name), func() error {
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
