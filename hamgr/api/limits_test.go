package api

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestUnknownNodeIsNotCached(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	for i := range 5 {
		if err := get(t, w.client("h1"), fmt.Sprintf("/v1/nodes/x%d/drain?until-restart", i), nil); !isCode(err, apiv1.CodeNotFound) {
			t.Errorf("got %v, want not found", err)
		}
	}
	for name := range w.nodes["h1"].server.copies.hosts {
		t.Errorf("got a cache entry for %v, want none", name)
	}
}

func TestOversizedRequestsOfAViewer(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	srv := httptest.NewUnstartedServer(nil)
	srv.Config = NewHTTPServer(w.nodes["h1"].http.Config.Handler, slog.New(slog.DiscardHandler))
	srv.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, callerKey{}, caller{role: apiv1.Viewer})
	}
	srv.Start()
	defer srv.Close()
	for _, c := range []struct {
		query, body string
		want        int
	}{
		{"", "null", http.StatusOK},
		{strings.Repeat("x", 2*maxHeaderBytes), "", http.StatusRequestHeaderFieldsTooLarge},
		{"", strings.Repeat("1", 2*maxReadOnlyBody), http.StatusBadRequest},
	} {
		q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, srv.URL+"/v1/status?"+c.query, strings.NewReader(c.body))
		check.Must(t, err)
		response, err := check.Web.Do(q)
		check.Must(t, err)
		if response.Body.Close(); response.StatusCode != c.want {
			t.Errorf("query of %d and body of %d bytes: got %s, want %d", len(c.query), len(c.body), response.Status, c.want)
		}
	}
}
