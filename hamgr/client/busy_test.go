package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/transport"
)

var errBusy = apiv1.Failure(apiv1.CodeUnreachable, "", "the leader is busy").WithDetail(apiv1.DetailBusy)

func TestBusyRequestIsRepeatedUnlessForwarded(t *testing.T) {
	var requests atomic.Int32
	server, _ := fakeHost(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) <= 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			_ = json.NewEncoder(w).Encode(map[string]any{"error": errBusy})
		}
	})
	c := NewClient(server.URL, nil)
	if _, err := c.SendOn(t.Context(), http.MethodPost, "/v1/plan", nil, nil); apiv1.DetailOf(err) != apiv1.DetailBusy {
		t.Errorf("got %v for a forwarded request, want busy", err)
	}
	if err := c.Do(t.Context(), http.MethodPost, "/v1/plan", nil, nil); err != nil {
		t.Errorf("got %v, want success at the second attempt", err)
	}
}

func TestBusyRetriesBackOffAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, attempts, pauses := time.Now(), 0, map[time.Duration]bool{}
		last := began
		err := retryWhileBusy(t.Context(), func() error {
			attempts, pauses[time.Since(last)], last = attempts+1, true, time.Now()
			return errBusy
		})
		if took := time.Since(began); !errors.Is(err, errBusy) || took < busyLimit || took > busyLimit+maxBusyPause {
			t.Errorf("got %v after %v, want busy after %v", err, took, busyLimit)
		}
		if attempts > 130 || len(pauses) < 20 {
			t.Errorf("got %d attempts with %d different pauses, want at most 130 with random pauses", attempts, len(pauses))
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began = time.Now()
		if err := retryWhileBusy(ctx, func() error { return errBusy }); !errors.Is(err, errBusy) || time.Since(began) != time.Second {
			t.Errorf("got %v after %v, want busy at the caller's deadline", err, time.Since(began))
		}
		ctx, cancel = context.WithCancel(t.Context())
		if err := retryWhileBusy(ctx, func() error { cancel(); return errBusy }); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v after an interruption", err)
		}
	})
}

func TestPeerWithoutConnectionIsUnreachable(t *testing.T) {
	err := NewPeerClient(&transport.Endpoint{}, "").Do(t.Context(), http.MethodPost, "/v1/propose", nil, nil)
	if !NotRunning(err) {
		t.Errorf("got %v, want an error that shows that nothing was sent", err)
	}
}

// The leader refuses a request as busy only if its origin will repeat it.
func TestRequestSaysWhetherItIsRepeated(t *testing.T) {
	server, _ := fakeHost(t, func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(r.Header.Get(apiv1.Repeats) != "")
	})
	c := NewClient(server.URL, nil)
	if said, err := Get[bool](t.Context(), c, "/v1/plan"); !said || err != nil {
		t.Errorf("got %t and %v for the client's own request, want true", said, err)
	}
	for _, c.Repeats = range []bool{false, true} {
		var said bool
		if _, err := c.SendOn(t.Context(), http.MethodGet, "/v1/plan", nil, &said); said != c.Repeats || err != nil {
			t.Errorf("got %t and %v for a forwarded request, want %t", said, err, c.Repeats)
		}
	}
}

func TestOnBusySeesOnlyBusyResponses(t *testing.T) {
	var requests atomic.Int32
	server, _ := fakeHost(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1)%2 == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			_ = json.NewEncoder(w).Encode(map[string]any{"error": errBusy})
		}
	})
	c, calls := NewClient(server.URL, nil), 0
	if err := c.Do(t.Context(), http.MethodPost, "/v1/plan", nil, nil); err != nil {
		t.Errorf("got %v without OnBusy, want success", err)
	}
	c.OnBusy = func(*apiv1.Error) { calls++ }
	if err := c.Do(t.Context(), http.MethodPost, "/v1/plan", nil, nil); err != nil || calls != 1 {
		t.Errorf("got %v and %d calls, want success after one", err, calls)
	}
}
