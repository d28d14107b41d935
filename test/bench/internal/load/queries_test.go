package load

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// responder returns a dialer for a server that responds to each message in parts, each of which takes 5 ms.
func responder(respond func(message string) []string) func(context.Context, string) (net.Conn, error) {
	return func(context.Context, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			message := make([]byte, 1000)
			for n, err := server.Read(message); err == nil; n, err = server.Read(message) {
				for _, part := range respond(string(message[:n])) {
					time.Sleep(5 * time.Millisecond)
					io.WriteString(server, part)
				}
			}
		}()
		return client, nil
	}
}

func TestQueriesAwaitTheWholeResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Client{Duration: time.Second}
		c.Dial = responder(func(string) []string { return []string{"D\x00\x00\x00\x06ZE", "Z\x00\x00\x00\x05I"} })
		if got, err := c.Queries(t.Context()); err != nil || !slices.Equal(got, slices.Repeat([]float64{10}, 100)) {
			t.Errorf("got %v (%v), want 100 queries of 10 ms", got, err)
		}
		c.Dial = responder(func(string) []string { return []string{"E\x00\x00\x00\x0adenied"} })
		if _, err := c.Queries(t.Context()); err == nil || !strings.Contains(err.Error(), "denied") {
			t.Errorf("got %v, want the server's error", err)
		}
	})
}
