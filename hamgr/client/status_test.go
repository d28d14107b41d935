package client

import (
	"encoding/json"
	"fmt"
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

func TestFailedStatusIsNotAssessed(t *testing.T) {
	node, _ := fakeHost(t, refusingHost)
	if s, err := NewClient(node.URL, nil).Status(t.Context()); err == nil || s.Summary != nil {
		t.Errorf("got %+v and %v, want only an error", s.Summary, err)
	}
}

func TestMoveOffSendsItsDestination(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q apiv1.FailoverRequest
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			t.Error(err)
		}
		fmt.Fprintf(w, `{"domain": "%s %s %t %s"}`, r.Method, r.URL.Path, r.URL.Query().Has("home"), q.To)
	}))
	defer node.Close()
	const want = "POST /v1/protections/g/move true h2"
	if p, err := NewClient(node.URL, nil).MoveOff(t.Context(), "g", "h2", true); err != nil || p.Domain != want {
		t.Errorf("got %q and %v, want %q", p.Domain, err, want)
	}
}
