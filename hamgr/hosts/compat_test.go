package hosts

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/test/check"
)

func TestDeprecatedOver(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "api")
	listener, err := net.Listen("unix", socket)
	check.Must(t, err)
	echoPath := func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(r.URL.EscapedPath()) }
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(echoPath)}}
	server.Start()
	defer server.Close()
	got, err := Over(client.NewSocketClient(socket)).Definition(t.Context(), "web 1")
	if want := "/v1/agent/domains/web%201/definition"; got != want || err != nil {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

// Local panics if a method of a deprecated interface does not fit its field in Host.
func TestDeprecatedInterfacesFitHost(t *testing.T) {
	if h := (Host{}).With(struct{ Agent }{}, struct{ Network }{}); h.Domain == nil || h.Paths == nil {
		t.Error("got a Host without Domain or Paths, want both")
	}
}
