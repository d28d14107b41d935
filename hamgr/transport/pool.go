package transport

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// This file reuses the API connections between nodes, because a handshake costs much more than a request.
//
// A host that loses power does not close its connections, so a request on one of them would hang, and its outcome would
// be unknown. A connection is therefore reused only after it has answered a ping. Like a handshake, that proves that
// the peer was alive just before the request. The pool of http.Transport cannot do this.

const (
	// maxHandshakes limits the simultaneous handshakes and pings with one peer. It is well below strangersMost, beyond
	// which the peer would also drop this node's new connections for Raft and checkpoints.
	maxHandshakes = 8
	// maxIdle limits the idle connections to one peer. The peer closes them after a few seconds.
	maxIdle = 32
)

// pingTimeout leaves a caller most of its time for a new connection. Tests replace it.
var pingTimeout = 250 * time.Millisecond

// pool has the idle API connections to one address.
type pool struct {
	handshakes chan struct{} // has an element for each one in progress

	mu   sync.Mutex
	idle []*pooledConn // the most recently used one is last
}

// pooledConn is an API connection that returns to its pool after a request.
type pooledConn struct {
	conn Conn
	http *http.ClientConn
	pool *pool
}

// ConnectAPI returns a connection for exactly one HTTP request to a peer, which has just responded on it. If it fails,
// nothing but a ping has been sent. Closing the response's body releases the connection for a later call.
func (e *Endpoint) ConnectAPI(ctx context.Context, peer string) (http.RoundTripper, error) {
	stored, _ := e.pools.LoadOrStore(peer, &pool{handshakes: make(chan struct{}, maxHandshakes)})
	p := stored.(*pool)
	select {
	case p.handshakes <- struct{}{}:
		defer func() { <-p.handshakes }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%s does not answer: %w", peer, ctx.Err())
	}

	c := p.take()
	if c != nil && e.admitted(c.conn.ConnectionState()) && c.ping(ctx) {
		return c, nil
	}
	for ; c != nil; c = p.take() { // The older connections are no better.
		c.http.Close()
		if ctx.Err() != nil { // The caller has left, which says nothing about the other connections.
			return nil, fmt.Errorf("%s does not answer: %w", peer, ctx.Err())
		}
	}

	conn, err := e.Dial(ctx, API, peer)
	if err != nil {
		return nil, err
	}
	t := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	c = &pooledConn{conn: conn.(Conn), pool: p}
	c.http, err = t.NewClientConn(context.Background(), "http", "hamgr:80") // The connection already provides TLS.
	return c, err
}

// take removes an open connection from the pool, or returns nil.
func (p *pool) take() *pooledConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		c := p.idle[len(p.idle)-1]
		p.idle = p.idle[:len(p.idle)-1]
		if c.http.Err() == nil {
			return c
		}
	}
	return nil
}

// put adds a connection to the pool, unless that is full or the connection cannot take another request.
func (p *pool) put(c *pooledConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) >= maxIdle || c.http.Available() == 0 {
		return false
	}
	p.idle = append(p.idle, c)
	return true
}

// ping reports whether the peer responds to "OPTIONS *". Go's HTTP server answers that itself, so every release does.
func (c *pooledConn) ping(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	r := http.Request{
		Method: http.MethodOptions, URL: &url.URL{Scheme: "http", Host: "hamgr", Opaque: "*"}, Header: http.Header{},
	}
	resp, err := c.http.RoundTrip(r.WithContext(ctx))
	if err != nil {
		return false
	}
	resp.Body.Close()
	return c.http.Available() > 0
}

// RoundTrip implements http.RoundTripper. It never repeats a request.
func (c *pooledConn) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.http.RoundTrip(r)
	if err != nil {
		c.http.Close()
		return nil, err
	}
	resp.Body = &releasingBody{ReadCloser: resp.Body, conn: c}
	return resp, nil
}

// releasingBody returns its connection to the pool when it is closed.
type releasingBody struct {
	io.ReadCloser
	conn *pooledConn
	once sync.Once
}

func (b *releasingBody) Close() error {
	err := b.ReadCloser.Close()
	b.once.Do(func() {
		if !b.conn.pool.put(b.conn) {
			b.conn.http.Close()
		}
	})
	return err
}
