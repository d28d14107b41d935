package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// standIn is a node h1 without a network, whose leader and state a test sets.
type standIn struct {
	Cluster
	state core.State
	term  atomic.Int32 // h1 always leads, but its name for the leader changes with this
}

func (c *standIn) State() core.State        { return c.state }
func (c *standIn) IsLeader() bool           { return true }
func (c *standIn) Leader() (string, string) { return string('a' + c.term.Load()), "" }

func TestExcessStartsAreBusyButFailoversAreNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var off core.Protection
		off.Phase = core.Off
		s := &Server{Node: "h1", Cluster: &standIn{state: core.State{Protections: map[string]core.Protection{"off": off}}}}
		h := s.limitingStarts(func(*http.Request, json.RawMessage) (any, error) {
			time.Sleep(time.Minute)
			return nil, nil
		})
		send := func(ctx context.Context, guest, body string) error {
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
			r.SetPathValue("domain", guest)
			r.Header.Set(apiv1.Repeats, "1")
			_, err := h(r, json.RawMessage(body))
			return err
		}
		call := func(ctx context.Context, guest string) error { return send(ctx, guest, `{"to": "h1"}`) }
		for range maxBulkRequests {
			go call(t.Context(), "off")
		}
		synctest.Wait()

		err := call(t.Context(), "off")
		wantError(t, err, apiv1.CodeUnreachable, 5, "the leader h1 is busy with 16 other starts")
		if got := apiv1.DetailOf(err); got != apiv1.DetailBusy {
			t.Errorf("got the detail %q, want busy", got)
		}
		left, cancel := context.WithCancel(t.Context())
		cancel()
		if err := call(left, "off"); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v for a caller who has left", err)
		}
		var exempt sync.WaitGroup
		exempt.Go(func() { // If the guest started before the client repeated this request, it would be moved.
			if err := send(t.Context(), "off", `{}`); err != nil {
				t.Errorf("got %v for a start without a host", err)
			}
		})
		check.Must(t, call(t.Context(), "running"))
		exempt.Wait()
		check.Must(t, call(t.Context(), "off")) // The slots are free again.
	})
}

func TestClientThatWouldNotRepeatIsNeverBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := (&Server{}).limited("new protections", func(*http.Request, json.RawMessage) (any, error) {
			time.Sleep(10 * time.Second)
			return nil, nil
		})
		var script sync.WaitGroup
		for range 50 {
			script.Go(func() {
				if _, err := h(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil), nil); err != nil {
					t.Errorf("got %v, want success", err)
				}
			})
		}
		script.Wait()
	})
}

func TestLeaderLearnsWhetherTheClientRepeats(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	var got atomic.Value
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got.Store(r.Header.Get(apiv1.Repeats))
		reply(w, nil, nil)
	}))
	defer leader.Close()
	w.set(func() { w.nodes["h1"].http = leader })

	check.Must(t, w.client("h2").Do(t.Context(), http.MethodPost, "/v1/plan", nil, nil))
	if got.Load() != "1" {
		t.Errorf("got the header %q from a command, want 1", got.Load())
	}
	_, err := w.nodes["h2"].server.lead(true, nil)(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/plan", nil), nil)
	if err != nil || got.Load() != "" {
		t.Errorf("got the header %q from another client (%v), want none", got.Load(), err)
	}
}

func TestBusyIsPassedOnWithoutRetries(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	var requests atomic.Int32
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		reply(w, nil, apiv1.Failure(apiv1.CodeUnreachable, "", "busy").WithDetail(apiv1.DetailBusy))
	}))
	defer busy.Close()
	w.set(func() { w.nodes["h1"].http = busy })
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/plan", nil)
	if _, err := w.nodes["h2"].server.lead(true, nil)(r, nil); apiv1.DetailOf(err) != apiv1.DetailBusy || requests.Load() != 1 {
		t.Errorf("got %v after %d requests, want busy after one", err, requests.Load())
	}
}

func TestRetriesBackOffUntilTheLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := &standIn{}, time.Now()
		const change = 3 * time.Second
		time.AfterFunc(change, func() { c.term.Add(1) })
		var before, soonAfter int
		_, err := (&Server{Node: "h1", Cluster: c}).lead(false, func(*http.Request, json.RawMessage) (any, error) {
			if at := time.Since(began); at < change {
				before++
			} else if at < change+100*time.Millisecond {
				soonAfter++
			}
			return nil, apiv1.Failure(apiv1.CodeNotLeader, "", "h1 is no longer the leader")
		})(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil), nil)
		wantError(t, err, apiv1.CodeUnreachable, 5, "no longer the leader")
		if before != 8 || soonAfter != 3 {
			t.Errorf("got %d attempts before the change and %d right after it, want 8 and 3", before, soonAfter)
		}
	})
}
