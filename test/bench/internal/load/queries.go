package load

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

const (
	databasePort = "5432"
	// databaseHost is in the /etc/hosts of a guest that sends queries.
	databaseHost = "database"
)

// Queries sends SQL queries in a row to the guest's PostgreSQL, and returns the time of each in milliseconds.
func (c Client) Queries(ctx context.Context) (times []float64, err error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	database, err := c.connect(ctx, databasePort)
	if err != nil {
		return nil, err
	}
	if err := database.logIn(); err != nil {
		return nil, err
	}
	for began := time.Now().Add(warmUp); len(times) == 0 || time.Since(began) < c.Duration; {
		sent := time.Now()
		if err := database.query(); err != nil {
			return nil, err
		}
		if !sent.Before(began) {
			times = append(times, float64(time.Since(sent))/float64(time.Millisecond))
		}
	}
	return times, nil
}

// QueriesFromGuest makes the guest send the same queries to another guest, and returns their mean time in milliseconds.
func (c Client) QueriesFromGuest(ctx context.Context) (float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.startConfirmed(ctx, taskQuery, 0)
	if err != nil {
		return 0, err
	}
	perSecond, err := c.steadyGrowth(ctx, warmUp, conn.count)
	if err == nil && perSecond == 0 {
		err = errors.New("the guest has completed no query")
	}
	return 1000 / perSecond, err
}

// queryDatabase is the guest's side of QueriesFromGuest.
func queryDatabase(conn net.Conn) error {
	server, err := net.DialTimeout("tcp", net.JoinHostPort(databaseHost, databasePort), patience)
	if err != nil {
		return err
	}
	defer server.Close()
	database := connection{server, bufio.NewReader(server)}
	if err := errors.Join(server.SetDeadline(time.Now().Add(taskLimit)), database.logIn()); err != nil {
		return err
	}
	return repeat(conn, 1, func(int) error { return database.query() })
}

// logIn needs a server that trusts the client. It includes the first query, which is much slower than the others.
func (c connection) logIn() error {
	const version3 = "\x00\x03\x00\x00"
	if err := c.exchange("", version3+"user\x00postgres\x00\x00"); err != nil {
		return err
	}
	return c.query()
}

func (c connection) query() error { return c.exchange("Q", "select 1\x00") }

// exchange sends a message of PostgreSQL's protocol, and reads until the server is ready for the next query.
func (c connection) exchange(kind, body string) error {
	const lengthSize, errorResponse, readyForQuery = 4, 'E', 'Z'
	message := binary.BigEndian.AppendUint32([]byte(kind), uint32(lengthSize+len(body)))
	if _, err := c.Write(append(message, body...)); err != nil {
		return err
	}
	for {
		var header [1 + lengthSize]byte
		if _, err := io.ReadFull(c.in, header[:]); err != nil {
			return err
		}
		content, err := io.ReadAll(io.LimitReader(c.in, int64(binary.BigEndian.Uint32(header[1:]))-lengthSize))
		if err != nil || header[0] == readyForQuery {
			return err
		}
		if header[0] == errorResponse {
			return fmt.Errorf("PostgreSQL reports: %q", content)
		}
	}
}
