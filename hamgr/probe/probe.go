// Package probe asks a guest's service whether it answers, from the guest's host.
//
//	tcp://10.0.0.5:80           a connection is accepted
//	http://10.0.0.5:8080/ready  a GET is answered with a status below 400; no redirect is followed
//
// The host needs a way into the guest's network: an address on its bridge, or a router.
// What the guest answers is output like any other, so a held answer takes an epoch.
package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/internal/safetext"
)

// Limits in bytes.
const (
	maxURL    = 2048
	maxHeader = 64 << 10 // of a response
)

// Target is a service to ask.
type Target struct {
	url  *url.URL
	dial *dialer // nil: from this host
}

type dialer = func(ctx context.Context, network, addr string) (net.Conn, error)

// Through is the target in another network.
func (t Target) Through(dial dialer) Target {
	return Target{t.url, &dial}
}

// Parse reads a target as an operator writes it.
func Parse(text string) (Target, error) {
	if len(text) > maxURL {
		return Target{}, fmt.Errorf("the URL is longer than %d bytes", maxURL)
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return Target{}, fmt.Errorf("the URL is invalid: %w", errors.Unwrap(err)) // without the URL itself
	case u.Scheme != "tcp" && u.Scheme != "http":
		return Target{}, errors.New("the URL must begin with tcp:// or http://")
	case u.Hostname() == "" || u.Port() == "" && u.Scheme == "tcp":
		return Target{}, errors.New("the URL needs a host and a port")
	case u.Scheme == "tcp" && (u.Path != "" || u.RawQuery != ""):
		return Target{}, errors.New("tcp:// takes a host and a port only")
	case u.User != nil:
		return Target{}, errors.New("the URL must not contain a password, because every user can read it")
	}
	return Target{url: u}, nil
}

// Try asks once. It returns within ctx, with nothing left behind.
func (t Target) Try(ctx context.Context) error {
	if t.url.Scheme == "http" {
		return t.get(ctx)
	}
	c, err := t.connect(ctx, "tcp", t.url.Host)
	if err != nil {
		return err
	}
	return c.Close()
}

// connect makes a plain connection: no keep-alives, which nobody would wait for, and no
// Multipath TCP, which a guest's firewall may not like.
func (t Target) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	if t.dial != nil {
		return (*t.dial)(ctx, network, addr)
	}
	d := net.Dialer{KeepAlive: -1}
	d.SetMultipathTCP(false)
	return d.DialContext(ctx, network, addr)
}

// get uses a connection of its own, and no proxy: it is the guest that is asked.
func (t Target) get(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, t.url.String(), nil)
	if err != nil {
		return err
	}
	client := http.Client{
		Transport:     &http.Transport{DialContext: t.connect, DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeader},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		return quoted{err}
	}
	resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		// The reason phrase in resp.Status is the guest's own text.
		return quoted{fmt.Errorf("GET %s: %d %s", t.url, resp.StatusCode, http.StatusText(resp.StatusCode))}
	}
	return nil
}

// quoted is an error whose text may contain a secret from the URL or bytes from the guest.
type quoted struct{ error }

func (e quoted) Error() string {
	return safetext.Line(safetext.RedactURLs(e.error.Error()), safetext.MaxForeign)
}

func (e quoted) Unwrap() error { return e.error }

// Host returns the target's host name or address.
func (t Target) Host() string { return t.url.Hostname() }
