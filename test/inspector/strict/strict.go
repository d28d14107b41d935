// Package strict provides stand-ins for alarm receivers. Each rejects the requests that the real receiver would reject.
package strict

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// Token is the token that Vitrage and Masakari require.
const Token = "gAAAAABstrict"

// Receiver responds like one type of receiver, and stores the alarms that it accepts.
type Receiver struct {
	method, path string
	token        bool
	status       int // the HTTP status for an accepted alarm
	refused      int // the HTTP status for a rejected alarm
	parse        func(r *Receiver, body []byte) ([]map[string]any, error)

	mu    sync.Mutex // guards the fields below
	taken []map[string]any
	away  int // the HTTP status while it is unavailable; 0 otherwise
}

// errKnown means that Masakari has already received the notification.
var errKnown = errors.New("known already")

// New returns a receiver of a type, which is spelled as in hamgr.yaml.
func New(kind string) *Receiver {
	return map[string]*Receiver{
		"doctor":            {method: "PUT", path: "/events", status: 200, refused: 500, parse: doctor},
		"doctor-southbound": {method: "POST", path: "/events", status: 200, refused: 400, parse: southbound},
		"vitrage": {
			method: "POST", path: "/v1/event", token: true, status: 200, refused: 400, parse: vitrage,
		},
		"masakari": {
			method: "POST", path: "/v1/notifications", token: true, status: 202, refused: 400, parse: masakari,
		},
		"alertmanager": {method: "POST", path: "/api/v2/alerts", status: 200, refused: 400, parse: alerts},
		"cloudevents":  {method: "POST", path: "/", status: 204, refused: 400, parse: cloudEvent},
		"webhook":      {method: "POST", path: "/", status: 200, refused: 400, parse: anyObject},
		"chat":         {method: "POST", path: "/", status: 200, refused: 400, parse: chat},
		"discord":      {method: "POST", path: "/", status: 204, refused: 400, parse: discord},
		"teams":        {method: "POST", path: "/", status: 202, refused: 400, parse: teams},
	}[kind]
}

// SetAway makes the receiver respond to every request with an HTTP status. 0 ends that.
func (r *Receiver) SetAway(status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.away = status
}

// Taken returns the alarms that the receiver has accepted.
func (r *Receiver) Taken() []map[string]any {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.taken)
}

// ServeHTTP implements http.Handler.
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
