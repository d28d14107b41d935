package load

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// clientOf returns a client whose connections are handled by serve.
func clientOf(serve func(net.Conn)) Client {
	return Client{Duration: 2 * time.Second, Dial: func(context.Context, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go serve(theirs)
		return ours, nil
	}}
}

// webServer takes 100 ms for each response.
func webServer(status string) func(net.Conn) {
	return func(conn net.Conn) {
		for in := bufio.NewReader(conn); ; {
			if _, err := http.ReadRequest(in); err != nil {
				return
			}
			time.Sleep(100 * time.Millisecond)
			fmt.Fprintf(conn, "HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n", status)
		}
	}
}

func TestLatencies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOf(webServer("200 OK"))
		pooled, err := c.Latencies(t.Context(), 4, 20)
		check.Must(t, err)
		if !slices.Equal(pooled, slices.Repeat([]float64{100}, 40)) {
			t.Errorf("got %v with enough connections, want 40 times 100 ms", pooled)
		}
		// One connection carries half of the requests, so the queue is as long as the measurement at its end.
		queued, err := c.Latencies(t.Context(), 1, 20)
		check.Must(t, err)
		if len(queued) != 40 || !slices.IsSorted(queued) || queued[39] < 2400 {
			t.Errorf("got %v with one connection, want 40 latencies that grow to 2,400 ms", queued)
		}
	})
}

// Only the requests of the period count, and its end is the end of the measurement.
func TestLatenciesOfPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started, ended, began := make(chan struct{}), make(chan struct{}), time.Now()
		time.AfterFunc(3*time.Second, func() { close(started) })
		time.AfterFunc(4*time.Second, func() { close(ended) })
		c := clientOf(webServer("200 OK"))
		c.Duration, c.Period = time.Minute, &Period{started, ended}
		got, err := c.Latencies(t.Context(), 4, 20)
		check.Must(t, err)
		if took := time.Since(began); len(got) != 20 || slices.Min(got) != 100 || took > 5*time.Second {
			t.Errorf("got %v after %v, want 20 times 100 ms after about 4 s", got, took)
		}
	})
}

func TestLatenciesOfFailingServer(t *testing.T) {
	for want, serve := range map[string]func(net.Conn){"503": webServer("503 Busy"), "deadline": func(net.Conn) {}} {
		synctest.Test(t, func(t *testing.T) {
			_, err := clientOf(serve).Latencies(t.Context(), 2, 20)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}
