// Package strict stands in for those who receive alarms. Each refuses what the real one refuses.
package strict

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// Token is what Vitrage and Masakari want to see.
const Token = "gAAAAABstrict"

// Receiver answers like one type of receivers, and keeps what it has taken.
type Receiver struct {
	method, path string
	token        bool
	status       int // of its answer when it has taken something
	refused      int // and when it does not take it
	parse        func(r *Receiver, body []byte) ([]map[string]any, error)

	mu    sync.Mutex // guards what follows
	taken []map[string]any
	away  int // the status while it is away; 0: it is not
}

// errKnown is for what Masakari has got already.
var errKnown = errors.New("known already")

// New is a receiver of a type, as in hamgr.yaml.
func New(kind string) *Receiver {
	return map[string]*Receiver{
		"doctor":            {method: "PUT", path: "/events", status: 200, refused: 500, parse: doctor},
		"doctor-southbound": {method: "POST", path: "/events", status: 200, refused: 400, parse: southbound},
		"vitrage":           {method: "POST", path: "/v1/event", token: true, status: 200, refused: 400, parse: vitrage},
		"masakari":          {method: "POST", path: "/v1/notifications", token: true, status: 202, refused: 400, parse: masakari},
		"alertmanager":      {method: "POST", path: "/api/v2/alerts", status: 200, refused: 400, parse: alerts},
		"cloudevents":       {method: "POST", path: "/", status: 204, refused: 400, parse: cloudEvent},
		"webhook":           {method: "POST", path: "/", status: 200, refused: 400, parse: one},
		"chat":              {method: "POST", path: "/", status: 200, refused: 400, parse: chat},
		"discord":           {method: "POST", path: "/", status: 204, refused: 400, parse: discord},
		"teams":             {method: "POST", path: "/", status: 202, refused: 400, parse: teams},
	}[kind]
}

// SetAway has it answer every request with a status; 0: it is back.
func (r *Receiver) SetAway(status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.away = status
}

// Taken is all that it has taken so far.
func (r *Receiver) Taken() []map[string]any {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.taken)
}

// ServeHTTP is http.Handler's.
func (r *Receiver) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	body, err := io.ReadAll(q.Body)
	switch {
	case err != nil:
		return
	case r.away != 0:
		http.Error(w, "away", r.away)
	case q.URL.Path != r.path:
		http.NotFound(w, q)
	case q.Method != r.method:
		http.Error(w, "another method, please", http.StatusMethodNotAllowed)
	case r.token && q.Header.Get("X-Auth-Token") != Token:
		http.Error(w, "who are you?", http.StatusUnauthorized)
	case !strings.HasSuffix(q.Header.Get("Content-Type"), "json"):
		http.Error(w, "no JSON", http.StatusUnsupportedMediaType)
	default:
		list, err := r.parse(r, body)
		switch {
		case errors.Is(err, errKnown):
			http.Error(w, err.Error(), http.StatusConflict)
		case err != nil:
			http.Error(w, err.Error(), r.refused)
		default:
			r.taken = append(r.taken, list...)
			w.WriteHeader(r.status)
		}
	}
}
