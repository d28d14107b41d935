package strict

import (
	"net/http"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// News wakes a waiting test. It holds a value if an event has occurred since the last value was received.
type News chan struct{}

// NewNews returns an empty News.
func NewNews() News { return make(News, 1) }

// Tell signals an event. It never blocks.
func (n News) Tell() {
	select {
	case n <- struct{}{}:
	default:
	}
}

// Of wraps a handler, and signals an event after each response.
func (n News) Of(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r)
		n.Tell()
	})
}

// Await waits until ok returns true. It calls ok after each event.
func (n News) Await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	late := time.After(check.Patience)
	for !ok() {
		select {
		case <-n:
		case <-late:
			t.Fatal("timed out waiting for: ", what)
		}
	}
}
