package virt

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"libvirt.org/go/libvirt"
)

const (
	// maxIdle is how many unused connections are kept open.
	maxIdle = 4
	// maxQuickCalls limits the concurrent calls that do not involve a QEMU. It is only reached if libvirtd hangs.
	maxQuickCalls = 8
	// maxStarts limits the QEMUs that start concurrently. A start occupies one of libvirtd's 20 workers for a second
	// or more, and the other guests need workers too.
	maxStarts = 5
	// restartTimeout is how long a call waits for a libvirtd that is restarting.
	restartTimeout = 15 * time.Second
	// A connection is dropped after keepAliveCount unanswered probes, which takes 20 s.
	keepAliveSeconds = 5
	keepAliveCount   = 3
)

// pool provides the connections for calls into libvirt, and limits how many calls are in progress.
//
// Each connection carries one call at a time. libvirtd stops reading from a client that has a few requests pending
// (max_client_requests), so on a shared connection one hung QEMU would block all other calls, including the one that
// destroys it. Each QEMU also receives one call at a time, so a hung QEMU ties up only one connection and one worker.
type pool struct {
	uri        string
	idle       chan *libvirt.Connect
	closed     atomic.Bool
	quickCalls *semaphore.Weighted
	starts     *semaphore.Weighted
	qemuLocks  domainLocks // held during a call that may wait for the domain's QEMU

	pendingStarts sync.Map // maps a domain's name to a channel that is closed when libvirt has answered StartDomain
}

func newPool(uri string) pool {
	return pool{
		uri:        uri,
		idle:       make(chan *libvirt.Connect, maxIdle),
		quickCalls: semaphore.NewWeighted(maxQuickCalls),
		starts:     semaphore.NewWeighted(maxStarts),
	}
}

// get returns an idle connection, or opens a new one.
func (p *pool) get() (*libvirt.Connect, error) {
	for !p.closed.Load() {
		select {
		case conn := <-p.idle:
			if isAlive(conn) {
				return conn, nil
			}
			conn.Close()
		default:
			return connect(p.uri)
		}
	}
	return nil, ErrClosed
}

// put keeps a connection for a later call, or closes it if it is dead or the pool is full.
func (p *pool) put(conn *libvirt.Connect) {
	if !isAlive(conn) {
		conn.Close()
		return
	}
	select {
	case p.idle <- conn:
		if p.closed.Load() { // The pool was closed while the connection was in use.
			p.close()
		}
	default:
		conn.Close()
	}
}

func (p *pool) close() {
	p.closed.Store(true)
	for {
		select {
		case conn := <-p.idle:
			conn.Close()
		default:
			return
		}
	}
}

// use runs f with a connection of its own, and waits up to restartTimeout if libvirtd is down. If f fails because the
// connection was lost, and canRetry returns true, f runs again with a new connection.
func (p *pool) use(canRetry func() bool, f func(*libvirt.Connect) error) error {
	for deadline := time.Now().Add(restartTimeout); ; time.Sleep(reconnectDelay) {
		retry, err := p.try(canRetry, f)
		if !retry || time.Now().After(deadline) {
			return err
		}
	}
}

// try is one attempt of use.
func (p *pool) try(canRetry func() bool, f func(*libvirt.Connect) error) (retry bool, _ error) {
	c, err := p.get()
	if err != nil {
		return !errors.Is(err, ErrClosed), fmt.Errorf("connect to libvirt %s: %w", p.uri, err)
	}
	defer p.put(c)

	err = withoutCodes(f(c))
	return err != nil && !isAlive(c) && canRetry(), err
}

// useDomain is use for a function on a domain. A connection that is lost before f has started is always retried.
func (p *pool) useDomain(name string, canRetry func() bool, f func(*libvirt.Domain) error) error {
	started := false
	return p.use(func() bool { return !started || canRetry() }, func(c *libvirt.Connect) error {
		return withDomainOf(c, name, func(d *libvirt.Domain) error {
			started = true
			return f(d)
		})
	})
}

func alwaysRetry() bool { return true }
func neverRetry() bool  { return false }

// acquireStart waits until another QEMU may be started.
func (p *pool) acquireStart(ctx context.Context) (release func(), err error) {
	release, err = acquire(ctx, p.starts)
	if err != nil {
		return nil, fmt.Errorf("libvirt is still starting %d other guests: %w", maxStarts, err)
	}
	return release, nil
}

// lockQEMU waits until no other call to the domain's QEMU is in progress.
func (p *pool) lockQEMU(ctx context.Context, name string) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	unlock, err = acquire(ctx, p.qemuLocks.forDomain(name))
	if err != nil {
		return nil, fmt.Errorf("its QEMU has not responded to an earlier command: %w", err)
	}
	return unlock, nil
}

// loadQEMULibrary forces libvirt-qemu.so to be loaded, by making a call that has no effect. That library works only
// with the same version of libvirt.so, so loading it on demand would fail after libvirt has been upgraded.
var loadQEMULibrary = sync.OnceFunc(func() { _ = new(libvirt.Connect).DomainQemuEventDeregister(-1) })

// connect opens a connection with keepalives, so that its loss is noticed even while it is idle.
func connect(uri string) (*libvirt.Connect, error) {
	c, err := libvirt.NewConnect(uri)
	loadQEMULibrary()
	if err != nil {
		return nil, withoutCodes(err)
	}
	_ = c.SetKeepAlive(keepAliveSeconds, keepAliveCount) // In-process drivers do not support keepalives.
	return c, nil
}

func isAlive(c *libvirt.Connect) bool {
	ok, err := c.IsAlive()
	return ok && err == nil
}
