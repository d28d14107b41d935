package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestStatusIsAssessedOnlyForAnOlderNode(t *testing.T) {
	const guest = `{"leader": "h1", "index": 1, "protections": [{"domain": "g", "phase": "lost"`
	for body, want := range map[string]apiv1.GuestCondition{
		guest + `}]}`: apiv1.GuestDown,
		guest + `, "verdict": {"condition": "future"}}], "summary": {}}`: "future",
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) }))
		defer node.Close()
		s, err := NewClient(node.URL, nil).Status(t.Context())
		if err != nil || s.Protections[0].Verdict.Condition != want {
			t.Errorf("got %+v and %v, want the condition %q", s.Protections, err, want)
		}
	}
}
