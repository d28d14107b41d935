package client

import (
	"context"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/saved"
)

func TestAResponseIsNeverTruncated(t *testing.T) {
	for size, want := range map[int]string{maxResponse: "", maxResponse + 1: apiv1.CodeFailed} {
		server, _ := fakeHost(t, func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, size)) })
		data, err := Get[apiv1.Octets](t.Context(), NewClient(server.URL, nil), "/v1/snapshots/1")
		if got := codeOf(err); got != want || err == nil && len(data) != size {
			t.Errorf("%d bytes: got %d bytes and the error %v, want the code %q", size, len(data), err, want)
		}
	}
}

func TestEverySavedStateFitsIntoAResponse(t *testing.T) {
	for path, want := range map[string]int{
		"/v1/state": saved.SizeLimit, "/v1/log-state?after=7": saved.SizeLimit, "/v1/status": maxResponse,
	} {
		if got := responseLimit(path); got != want {
			t.Errorf("%s: got a limit of %d bytes, want %d", path, got, want)
		}
	}
}

// slowServer answers each request after a delay.
type slowServer time.Duration

func (d slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(time.Duration(d)):
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
}

func TestALargeStateGetsMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewClient("http://h1", nil)
		c.http.Transport = slowServer(2 * apiv1.CallTimeout)
		for path, want := range map[string]bool{"/v1/state": true, "/v1/state/restore": true, "/v1/status": false} {
			if err := c.Do(t.Context(), http.MethodPost, path, nil, nil); (err == nil) != want {
				t.Errorf("%s: got %v, want a response: %v", path, err, want)
			}
		}
	})
}

func TestDefaultPort(t *testing.T) {
	for url, want := range map[string]string{
		"https://h1":          "http://h1:7400",
		"https://h1/":         "http://h1:7400",
		"https://[fd00::1]":   "http://[fd00::1]:7400",
		"https://10.0.0.1:80": "http://10.0.0.1:80",
		"http://proxy":        "http://proxy",
	} {
		if got := NewClient(url, nil).base; got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}

func TestSudoIsOnlyAdvisedWhereItHelps(t *testing.T) {
	for network, want := range map[string]string{"unix": apiv1.CodeForbidden, "tcp": apiv1.CodeUnreachable} {
		c := newClient("http://hamgr", func(context.Context, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.EPERM)}
		})
		if _, err := c.Status(t.Context()); codeOf(err) != want {
			t.Errorf("%s: got the code %s (%v), want %s", network, codeOf(err), err, want)
		}
	}
}

func TestOnlyATrialStartMayTakeAMinute(t *testing.T) {
	for path, want := range map[string]time.Duration{
		"/v1/agent/assessment": apiv1.CallTimeout, "/v1/agent/assessment?try": 90 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			silent, conn := net.Pipe()
			defer silent.Close()
			c := newClient("http://hamgr", func(context.Context, string) (net.Conn, error) { return conn, nil })
			began := time.Now()
			err := c.Do(t.Context(), http.MethodPost, path, nil, nil)
			if got := time.Since(began); err == nil || got != want {
				t.Errorf("%s: got %v after %v, want a timeout after %v", path, err, got, want)
			}
		})
	}
}
