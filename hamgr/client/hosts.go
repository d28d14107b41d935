package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/identity"
)

// Hosts is a list of API addresses that belong to one cluster. Its clients send each request to the host that
// responded last, and switch to the next one when that host fails. It is safe for concurrent use.
//
// A request that could not be sent is always retried on the next host. A request that was sent but not answered is
// retried only if it is a GET, because any other request may already have taken effect.
type Hosts struct {
	// OnSwitch, if set, is called when a different host starts serving the requests. Set it before the first request.
	OnSwitch func(from, to string)

	load          func() (*identity.Identity, error)
	probeInterval time.Duration

	mu      sync.Mutex
	urls    []string
	current string // The host to try first.
	serving string // The host that responded last.
}

const (
	// defaultProbeInterval is how often a host is probed while a GET request is waiting for it. A host that loses
	// power does not close its connections, so without probes the request would hang until it times out.
	defaultProbeInterval = 2 * time.Second
	// probeFailures is the number of consecutive failed probes after which the request moves to another host.
	probeFailures = 2
)

// NewHosts returns the list of the given URLs, of which there must be at least one. The arguments are as for NewClient.
func NewHosts(urls []string, load func() (*identity.Identity, error)) *Hosts {
	h := &Hosts{load: load, probeInterval: defaultProbeInterval, current: urls[0], serving: urls[0]}
	h.Add(urls...)
	return h
}

// Add appends the URLs that are not in the list yet.
func (h *Hosts) Add(urls ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, u := range urls {
		if !slices.Contains(h.urls, u) {
			h.urls = append(h.urls, u)
		}
	}
}

// Client returns a client that switches between the hosts. Requests that are about the responding host itself, such as
// its own check, always go to the first URL.
func (h *Hosts) Client() *Client {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := NewClient(h.urls[0], h.load)
	c.hosts = h
	return c
}

// Pinned returns a copy of c that never switches to another host.
func (c *Client) Pinned() *Client {
	pinned := *c
	pinned.hosts = nil
	return &pinned
}

// candidates returns the URLs, starting with the current host.
func (h *Hosts) candidates() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := slices.Index(h.urls, h.current)
	return slices.Concat(h.urls[first:], h.urls[:first])
}

// failed makes later requests start with the host after this one.
func (h *Hosts) failed(host string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == host {
		h.current = h.urls[(slices.Index(h.urls, host)+1)%len(h.urls)]
	}
}

// responded reports a switch. A late response from a host that has been abandoned changes nothing.
func (h *Hosts) responded(host string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current != host || h.serving == host {
		return
	}
	if h.OnSwitch != nil {
		h.OnSwitch(h.serving, host)
	}
	h.serving = host
}

// do sends a request on behalf of c to the first host that responds.
func (h *Hosts) do(ctx context.Context, c *Client, method, path string, in, out any) error {
	var first error
	hosts := h.candidates()
	for _, host := range hosts {
		one, via := c.Pinned(), NewClient(host, h.load)
		one.base, one.plain, one.http = via.base, via.plain, via.http
		var err error
		if method == http.MethodGet && len(hosts) > 1 {
			err = h.getWhileAlive(ctx, one, path, out)
		} else {
			err = one.attempt(ctx, method, path, in, out)
		}
		e, ok := errors.AsType[*apiv1.Error](err)
		switch {
		case errors.Is(err, context.Canceled):
			return err
		case !ok || !e.NoResponse:
			h.responded(host)
			return err
		}
		h.failed(host)
		if ctx.Err() != nil || e.Code == apiv1.CodeUnknown && method != http.MethodGet {
			return err
		}
		first = cmp.Or(first, err)
	}

	if len(hosts) == 1 {
		return first
	}
	return apiv1.Failure(apiv1.CodeUnreachable, "check your network connection, and that hamgr is running on the hosts",
		"cluster unreachable: none of its %d known hosts responded (%s: %v)", len(hosts), hosts[0], first)
}

// getWhileAlive sends a GET request, and abandons it if the host stops responding to probes.
func (h *Hosts) getWhileAlive(ctx context.Context, c *Client, path string, out any) error {
	request, abandon := context.WithCancel(ctx)
	var prober sync.WaitGroup
	prober.Go(func() {
		defer abandon()
		h.probeUntilDead(request, c)
	})
	err := c.attempt(request, http.MethodGet, path, nil, out)
	abandon()
	prober.Wait()
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return noResponseError(apiv1.CodeUnknown, "check that the host is up", "the host stopped responding")
	}
	return err
}

// probeUntilDead returns when ctx ends or the host has stopped responding. An error response is a sign of life.
func (h *Hosts) probeUntilDead(ctx context.Context, c *Client) {
	tick := time.Tick(h.probeInterval)
	for failures := 0; failures < probeFailures; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		probe, cancel := context.WithTimeout(ctx, h.probeInterval)
		e, ok := errors.AsType[*apiv1.Error](c.Do(probe, http.MethodGet, "/healthz", nil, nil))
		cancel()
		failures++
		if !ok || !e.NoResponse {
			failures = 0
		}
	}
}

// hostSpecific reports whether a request is about the host that receives it, so that no other host can answer it.
func hostSpecific(path string) bool {
	u, err := url.Parse(path)
	if err != nil {
		return true
	}
	query := u.Query()
	switch {
	case u.Path == "/v1/check":
		return !query.Has("domain")
	case strings.HasPrefix(u.Path, "/v1/snapshots/"):
		return query.Get("node") == ""
	case query.Has("here"), strings.HasPrefix(u.Path, "/v1/agent/"), !strings.HasPrefix(u.Path, "/v1/"):
		return true
	}
	return slices.Contains([]string{"/v1/recover", "/v1/hand-over", "/v1/log-status"}, u.Path)
}
