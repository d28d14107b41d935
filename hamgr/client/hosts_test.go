package client

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// fakeHost serves h, and counts the requests that are not probes.
func fakeHost(t *testing.T, h http.HandlerFunc) (*httptest.Server, *atomic.Int32) {
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path != "/healthz" {
			requests.Add(1)
		}
		h(w, r)
	}))
	t.Cleanup(s.Close)
	return s, &requests
}

func healthyHost(w http.ResponseWriter, _ *http.Request) {
	_ = json.NewEncoder(w).Encode(apiv1.Status{Node: "h2"})
}

func crashingHost(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func refusingHost(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(map[string]any{"error": apiv1.Failure(apiv1.CodeUnreachable, "", "no leader")})
}

func codeOf(err error) string {
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		return e.Code
	}
	return ""
}

func TestHostsRetryOnlyWhenSafe(t *testing.T) {
	for name, c := range map[string]struct {
		first        http.HandlerFunc // nil: the host is down
		method, path string
		code         string
		retries      int32
	}{
		"read, host down":          {nil, "GET", "/v1/status", "", 1},
		"write, host down":         {nil, "POST", "/v1/protections", "", 1},
		"read, no response":        {crashingHost, "GET", "/v1/status", "", 1},
		"write, no response":       {crashingHost, "POST", "/v1/protections/a/failover", apiv1.CodeUnknown, 0},
		"delete, no response":      {crashingHost, "DELETE", "/v1/protections/a", apiv1.CodeUnknown, 0},
		"error from the host":      {refusingHost, "POST", "/v1/protections", apiv1.CodeUnreachable, 0},
		"check of the host itself": {nil, "GET", "/v1/check", apiv1.CodeUnreachable, 0},
		"check of a guest":         {nil, "GET", "/v1/check?domain=a", "", 1},
		"recovery on that host":    {nil, "POST", "/v1/recover", apiv1.CodeUnreachable, 0},
	} {
		first, _ := fakeHost(t, c.first)
		second, retries := fakeHost(t, healthyHost)
		if c.first == nil {
			first.Close()
		}
		err := NewHosts([]string{first.URL, second.URL}, nil).Client().Do(t.Context(), c.method, c.path, nil, nil)
		if codeOf(err) != c.code || retries.Load() != c.retries {
			t.Errorf("%s: got %v and %d retries, want code %q and %d", name, err, retries.Load(), c.code, c.retries)
		}
	}
}

func TestHostsStayWithTheHostThatResponds(t *testing.T) {
	first, attempts := fakeHost(t, crashingHost)
	second, _ := fakeHost(t, healthyHost)
	hosts := NewHosts([]string{first.URL, second.URL}, nil)
	var switches []string
	hosts.OnSwitch = func(from, to string) { switches = append(switches, from, to) }
	for range 3 {
		if s, err := hosts.Client().Status(t.Context()); err != nil || s.Node != "h2" {
			t.Fatalf("got %+v, %v, want the status of h2", s, err)
		}
	}
	if attempts.Load() != 1 || !slices.Equal(switches, []string{first.URL, second.URL}) {
		t.Errorf("got %d attempts on the failed host and switches %q, want one of each", attempts.Load(), switches)
	}
	if _, err := hosts.Client().Pinned().Status(t.Context()); codeOf(err) != apiv1.CodeUnknown {
		t.Errorf("pinned client: got %v, want the failure of the first host", err)
	}
	second.Close()
	if _, err := hosts.Client().Status(t.Context()); codeOf(err) != apiv1.CodeUnreachable {
		t.Errorf("all hosts down: got %v, want code %s", err, apiv1.CodeUnreachable)
	}
}

// A host that loses power leaves its connections open.
func TestHostsAbandonAHostThatHangs(t *testing.T) {
	first, _ := fakeHost(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	second, _ := fakeHost(t, healthyHost)
	hosts := NewHosts([]string{first.URL}, nil)
	hosts.probeInterval = time.Millisecond
	hung := NewClient(first.URL, nil)
	err := hosts.getWhileAlive(t.Context(), hung, "/v1/events", nil)
	if err == nil || err.Error() != "the host stopped responding" {
		t.Errorf("got %v, want the request to be abandoned", err)
	}
	hosts.probeInterval = defaultProbeInterval
	hosts.Add(second.URL)
	hosts.failed(first.URL)
	if s, err := hosts.Client().Status(t.Context()); err != nil || s.Node != "h2" {
		t.Errorf("got %+v, %v, want the status of h2", s, err)
	}
}
