package dashboard

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/test/check"
)

func TestRequestsArePassedOn(t *testing.T) {
	h, node := newPage(t)
	for _, c := range []struct{ method, path, body string }{
		{"GET", "/v1/status", ""},
		{"GET", "/v1/events?since=4&wait=30s", ""},
		{"GET", "/v1/protections/a%2Fb/explain", ""},
		{"GET", "/v1/protections/%2E%2E%2Fstate", ""}, // a guest name, which must not traverse the path
		{"POST", "/v1/protections", `{"domain":"web1"}`},
		{"DELETE", "/v1/protections/web1?force", ""},
	} {
		w := answer(h, fromPage(c.method, c.path, c.body))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"h1"`) {
			t.Errorf("%s %s: got %d %s, want 200 and the node's response", c.method, c.path, w.Code, w.Body)
		}
		want := strings.TrimSpace(c.method + " " + c.path + " " + c.body)
		if len(node.list) == 0 || node.list[len(node.list)-1] != want {
			t.Errorf("the node was asked %q, want %q", node.list, want)
		}
	}
}

// TestFailuresArePassedOn checks that the dashboard shows a node's errors, even those of a newer version.
func TestFailuresArePassedOn(t *testing.T) {
	h, _ := newPage(t)
	w := answer(h, fromPage("GET", "/v1/protections/none", ""))
	if w.Code != http.StatusInternalServerError || !strings.Contains(w.Body.String(), "there is no such guest") ||
		!strings.Contains(w.Body.String(), "look elsewhere") {
		t.Errorf("got %d %s, want 500 with the node's message and advice", w.Code, w.Body)
	}
	if w := answer(h, fromPage("POST", "/v1/protections", "{")); w.Code != http.StatusBadRequest {
		t.Errorf("got %d %s for malformed JSON, want 400", w.Code, w.Body)
	}
	if w := answer(h,
		fromPage("POST", "/v1/protections", `"`+strings.Repeat("x", maxRequest)+`"`)); w.Code != http.StatusBadRequest {
		t.Errorf("got %d %s for an oversized request, want 400", w.Code, w.Body)
	}
}

// TestWaiting checks that a long-polling request is cancelled when the browser disconnects.
func TestWaiting(t *testing.T) {
	asked, left := make(chan struct{}), make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body) // the server notices a disconnect only after the body has been read
		close(asked)
		<-r.Context().Done()
		close(left)
	}))
	defer s.Close()
	ctx, leave := context.WithCancel(t.Context())
	go answer(Handler(client.NewClient(s.URL, nil), secret),
		fromPage("GET", "/v1/events?since=4&wait=30s", "").WithContext(ctx))
	check.Receive(t, asked, "the node gets the request")
	leave()
	check.Receive(t, left, "the node stops waiting")
}
