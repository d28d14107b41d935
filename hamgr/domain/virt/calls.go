package virt

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"libvirt.org/go/libvirt"
)

const (
	// idleMost connections are kept for later calls.
	idleMost = 4
	// shortMost calls that ask no QEMU are under way at once. There are more only if libvirtd hangs.
	shortMost = 8
	// startsMost QEMUs are started at once. Each takes a second or more and one of libvirtd's 20 workers, which other
	// guests need, too.
	startsMost = 5
	// restartLimit is how long a call waits for a libvirtd that is being restarted.
	restartLimit = 15 * time.Second
)

// calls has the connections on which libvirt is asked. Each carries one call at a time: libvirtd takes few requests at a time
// from one client (max_client_requests) and then reads nothing more from it. So a guest whose QEMU hangs would keep all others
// waiting, and even its own end. There is one call at a time to each QEMU, so that no more connections and workers of
// libvirtd wait than QEMUs hang.
type calls struct {
	uri    string
	short  chan struct{} // an entry for each call that asks no QEMU
	starts chan struct{} // an entry for each QEMU that is being started
	turns  sync.Map      // a channel for each domain that was asked, with an entry while its QEMU is
	idle   chan *libvirt.Connect
	closed atomic.Bool
}

func newCalls(uri string) calls {
	return calls{uri: uri, short: make(chan struct{}, shortMost), starts: make(chan struct{}, startsMost), idle: make(chan *libvirt.Connect, idleMost)}
}

func (c *calls) take() (*libvirt.Connect, error) {
	for !c.closed.Load() {
		select {
		case conn := <-c.idle:
			if isAlive(conn) {
				return conn, nil
			}
			conn.Close()
		default:
			return connect(c.uri)
		}
	}
	return nil, ErrClosed
}

func (c *calls) giveBack(conn *libvirt.Connect) {
	if !isAlive(conn) {
		conn.Close()
		return
	}
	select {
	case c.idle <- conn:
		if c.closed.Load() { // meanwhile
			c.close()
		}
	default:
		conn.Close()
	}
}

func (c *calls) close() {
	c.closed.Store(true)
	for {
		select {
		case conn := <-c.idle:
			conn.Close()
		default:
			return
		}
	}
}

func isAlive(c *libvirt.Connect) bool {
	ok, err := c.IsAlive()
	return ok && err == nil
}

// mayStart waits until a QEMU may be started.
func (c *calls) mayStart(ctx context.Context) (end func(), err error) {
	select {
	case c.starts <- struct{}{}:
		return func() { <-c.starts }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("libvirt is still starting %d other guests: %w", startsMost, context.Cause(ctx))
	}
}

// awaitTurn waits until no other call to the domain's QEMU is under way. A caller that gives up has not asked it anything.
func (c *calls) awaitTurn(ctx context.Context, name string) (end func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	slot, _ := c.turns.LoadOrStore(name, make(chan struct{}, 1))
	turn := slot.(chan struct{})
	select {
	case turn <- struct{}{}:
		if ctx.Err() == nil {
			return func() { <-turn }, nil
		}
		<-turn
	case <-ctx.Done():
	}
	return nil, fmt.Errorf("the QEMU of %s has not responded to an earlier command: %w", name, context.Cause(ctx))
}

// lend runs f with a connection of its own. If libvirtd is away, as when it is restarted, f waits for it. If the connection
// breaks off while f runs, f runs again where that may be.
func (h *Host) lend(again func() bool, f func(*libvirt.Connect) error) error {
	for end := time.Now().Add(restartLimit); ; time.Sleep(retryDelay) {
		c, err := h.calls.take()
		away := err != nil && !errors.Is(err, ErrClosed)
		if err != nil {
			err = fmt.Errorf("libvirt %s: %w", h.uri, err)
		} else {
			err = f(c)
			away = err != nil && !isAlive(c) && again()
			h.calls.giveBack(c)
		}
		if !away || time.Now().After(end) {
			return err
		}
	}
}

func always() bool { return true }

// WithConnectionUnbounded is for what asks no QEMU, and may be done twice: f runs again if libvirtd is restarted meanwhile.
func (h *Host) WithConnectionUnbounded(f func(*libvirt.Connect) error) error {
	select {
	case h.calls.short <- struct{}{}:
	case <-time.After(callLimit):
		return fmt.Errorf("libvirt %s has not responded to %d earlier calls", h.uri, shortMost)
	}
	defer func() { <-h.calls.short }()
	return h.lend(always, f)
}

// Query is withConnection, bounded, for what has a result.
func Query[T any](ctx context.Context, h *Host, what string, f func(*libvirt.Connect) (T, error)) (T, error) {
	return Bounded(ctx, what, func() (out T, err error) {
		err = h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			out, err = f(c)
			return err
		})
		return out, err
	})
}

// WithConnection is look for what has no result.
func (h *Host) WithConnection(ctx context.Context, what string, f func(*libvirt.Connect) error) error {
	return within(ctx, what, func() error { return h.WithConnectionUnbounded(f) })
}

// ForEachDomain gives f the domains that libvirt lists, until one is an error.
func ForEachDomain(c *libvirt.Connect, which libvirt.ConnectListAllDomainsFlags, f func(*libvirt.Domain) error) error {
	all, err := c.ListAllDomains(which)
	if err != nil {
		return fmt.Errorf("libvirt: %w", err)
	}
	for i := range all {
		if err == nil {
			err = f(&all[i])
		}
		all[i].Free()
	}
	return err
}

// CollectDomains lists what f says of the domains that libvirt lists. One that has ended meanwhile has nothing to say.
func CollectDomains[T any](ctx context.Context, h *Host, which libvirt.ConnectListAllDomainsFlags, f func(*libvirt.Domain) (x T, ok bool)) ([]T, error) {
	return Query(ctx, h, "list the domains", func(c *libvirt.Connect) (list []T, err error) {
		err = ForEachDomain(c, which, func(d *libvirt.Domain) error {
			if x, ok := f(d); ok {
				list = append(list, x)
			}
			return nil
		})
		return list, err
	})
}

// WithNamedDomain looks a domain up, and frees it after f. Errors: ErrNoDomain.
func WithNamedDomain(c *libvirt.Connect, name string, f func(*libvirt.Domain) error) error {
	d, err := c.LookupDomainByName(name)
	if HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return fmt.Errorf("%w: %q", ErrNoDomain, name)
	}
	if err != nil {
		return fmt.Errorf("libvirt: %w", err)
	}
	defer d.Free()
	if err := f(d); err != nil {
		return fmt.Errorf("libvirt, domain %s: %w", name, err)
	}
	return nil
}

// WithDomain is for a call that may have to wait for the domain's QEMU. It waits its turn, bounded.
func (h *Host) WithDomain(ctx context.Context, name, what string, f func(*libvirt.Domain) error) error {
	_, err := ask(ctx, h, name, what+" "+name, func() bool { return false }, func(d *libvirt.Domain) (struct{}, error) { return struct{}{}, f(d) })
	return err
}

// beside is for a call that does not wait for the domain's QEMU, and so not for its turn.
func (h *Host) beside(ctx context.Context, name, what string, f func(*libvirt.Domain) error) error {
	return within(ctx, what+" "+name, func() error {
		return h.lend(always, func(c *libvirt.Connect) error { return WithNamedDomain(c, name, f) })
	})
}

// ask runs f when the domain's QEMU has answered all that it was asked before. If libvirtd is restarted while f runs, it runs
// again where that may be.
func ask[T any](ctx context.Context, h *Host, name, what string, again func() bool, f func(*libvirt.Domain) (T, error)) (T, error) {
	end, err := h.calls.awaitTurn(ctx, name)
	if err != nil {
		var none T
		return none, fmt.Errorf("%s: %w", what, err)
	}
	return Bounded(ctx, what, func() (out T, err error) {
		defer end()
		begun := false
		err = h.lend(func() bool { return !begun || again() }, func(c *libvirt.Connect) error {
			return WithNamedDomain(c, name, func(d *libvirt.Domain) error {
				begun = true
				out, err = f(d)
				return err
			})
		})
		return out, err
	})
}
