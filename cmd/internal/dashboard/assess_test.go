package dashboard

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/client"
)

func TestResponsesOfOldNodesGetVerdicts(t *testing.T) {
	const moments = `[{"moments":[{"what":"decided","time":"2026-01-02T00:00:00Z"},` +
		`{"what":"running","time":"2026-01-02T00:00:02Z"}]}]`
	for _, c := range []struct{ path, response, want string }{
		{"/v1/status", `{"leader":"h1","index":1,"protections":[{"domain":"web1","phase":"lost"}]}`, `"down (lost)"`},
		{"/v1/guests?last-known", `[{"domain":"web1","running":true}]`, `"condition":"unprotected"`},
		{"/v1/protections/web1/failovers", moments, `"total_ms":2000`},
		// These are passed on unchanged.
		{"/v1/status", `{"summary":{"outage":"a newer verdict"}}`, `{"summary":{"outage":"a newer verdict"}}`},
		{"/v1/guests", `{"not":"a list"}`, `{"not":"a list"}`},
		{"/v1/alarms", `[{"domain":"web1"}]`, `[{"domain":"web1"}]`},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, c.response)
		}))
		got := answer(Handler(client.NewClient(node.URL, nil), secret), fromPage("GET", c.path, "")).Body.String()
		node.Close()
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.path, got, c.want)
		}
	}
}
