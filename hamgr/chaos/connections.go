package chaos

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

// runPersistent keeps one connection open, and reconnects whenever it ends.
func (w *workload) runPersistent() {
	for w.pause(requestInterval) {
		failing := w.faultActive()
		conn, err := w.dial()
		if err != nil {
			w.recordFailure(failing, 1, 0)
			w.pause(retryDelay)
			continue
		}
		if w.url.Scheme == "http" {
			w.requestLoop(conn)
		} else {
			w.keepIdle(conn)
		}
		conn.Close()
	}
}

// requestLoop sends HTTP requests on a connection until it cannot be reused.
func (w *workload) requestLoop(conn net.Conn) {
	for r := bufio.NewReader(conn); w.pause(requestInterval); {
		failing := w.faultActive()
		reusable, err := w.get(conn, r)
		switch {
		case errors.Is(err, errStatus):
			w.recordFailure(failing, 1, 0)
		case err != nil:
			w.recordFailure(failing, 1, 1)
			return
		default:
			w.recordResponse()
		}
		if !reusable {
			return
		}
	}
}

// keepIdle watches a connection without sending data. TCP keepalives, once a second, detect if the guest has lost it.
func (w *workload) keepIdle(conn net.Conn) {
	for began, buffer := time.Now(), make([]byte, 4096); w.pause(0); {
		failing := w.faultActive()
		if !failing && time.Since(began) > maxIdle { // reconnect before the service closes it as idle
			return
		}
		conn.SetReadDeadline(time.Now().Add(retryDelay))
		if _, err := conn.Read(buffer); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			w.recordFailure(failing, 0, 1)
			return
		}
	}
}

// runNewClients opens a new connection for each request. It skips a request while too many are pending.
func (w *workload) runNewClients() {
	var clients errgroup.Group
	clients.SetLimit(maxPendingConns)
	for w.pause(connectInterval) {
		clients.TryGo(func() error {
			failing := w.faultActive()
			if w.requestOnce() != nil {
				w.recordFailure(failing, 1, 0)
			} else {
				w.recordResponse()
			}
			return nil
		})
	}
	_ = clients.Wait() // The clients record their failures, and return nil.
}

func (w *workload) requestOnce() error {
	conn, err := w.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	if w.url.Scheme == "http" {
		_, err = w.get(conn, bufio.NewReader(conn))
	}
	return err
}

func (w *workload) dial() (net.Conn, error) {
	d := net.Dialer{Timeout: responseTimeout, KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: time.Second, Interval: time.Second, Count: int(responseTimeout/time.Second) + 1,
	}}
	d.SetMultipathTCP(false)
	return d.Dial("tcp", net.JoinHostPort(w.url.Hostname(), cmp.Or(w.url.Port(), "80")))
}

// errStatus is the error for a response with an HTTP status of 400 or above.
var errStatus = errors.New("the service returned an error")

// get sends one HTTP request, and reports whether the connection can be reused.
func (w *workload) get(conn net.Conn, r *bufio.Reader) (reusable bool, err error) {
	conn.SetDeadline(time.Now().Add(responseTimeout))
	q, err := http.NewRequest(http.MethodGet, w.url.String(), nil)
	if err != nil {
		return false, err
	}
	if err := q.Write(conn); err != nil {
		return false, err
	}
	response, err := http.ReadResponse(r, q)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	n, err := io.Copy(io.Discard, io.LimitReader(response.Body, maxBody))
	if err != nil {
		return false, err
	}
	if response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%w: %s", errStatus, response.Status)
	}
	return n < maxBody && !response.Close, err
}
