// Package load puts a guest under load. It takes all times on the client, because a guest's clock stops during
// checkpoints.
package load

import (
	"bufio"
	"context"
	"net"
	"time"
)

const (
	// warmUp precedes each measurement.
	warmUp = 400 * time.Millisecond
	// patience is how long a connection may outlast its measurement.
	patience = 20 * time.Second
)

// Client measures one guest.
type Client struct {
	Dial     func(ctx context.Context, port string) (net.Conn, error)
	DialUDP  func(ctx context.Context, port string) (net.Conn, error)
	Duration time.Duration // of each measurement
	Seed     uint64        // of the arrival times
	Period   *Period       // if set, it replaces the warm-up of Latencies, and Duration is only an upper limit
}

// connection is a buffered connection that ends with its context.
type connection struct {
	net.Conn
	in *bufio.Reader
}

// bound returns the context of one measurement.
func (c Client) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, c.Duration+patience)
}

func (c Client) connect(ctx context.Context, port string) (connection, error) {
	conn, err := c.Dial(ctx, port)
	if err != nil {
		return connection{}, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return connection{conn, bufio.NewReader(conn)}, nil
}
