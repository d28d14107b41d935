package alarm

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/hamgr/hamgr/hamgr/config"
)

// TestMasakariFenced checks that Masakari is asked to evacuate a failed host only if that host is known to be powered
// off.
func TestMasakariFenced(t *testing.T) {
	n, _ := Of(hostDown())
	for fenced, want := range map[bool]string{false: "host_status:UNKNOWN", true: "host_status:NORMAL"} {
		got := fmt.Sprint(masakari(n, destination{Receiver: config.Receiver{Fenced: fenced}}))
		if !strings.Contains(got, want) {
			t.Errorf("fenced %t: got %s, want %q in it", fenced, got, want)
		}
	}
}

// TestMaintenance covers Masakari's status 409, which it returns for duplicates and for hosts that it has already
// evacuated.
func TestMaintenance(t *testing.T) {
	explanation := "Notification received from host h1 of type 'COMPUTE_HOST' is duplicate."
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, explanation, http.StatusConflict)
	}))
	defer srv.Close()
	s := newSender(destination{Receiver: config.Receiver{Type: "masakari", URL: srv.URL}},
		slog.New(slog.DiscardHandler))
	n, _ := Of(hostDown())
	if err := s.try(t.Context(), n); err != nil {
		t.Errorf("it has the alarm: %v", err)
	}
	explanation = "Notification received from host h1 of type 'COMPUTE_HOST' is ignored as the host is already under maintenance."
	if err := s.try(t.Context(), n); !errors.Is(err, errRefused) ||
		!strings.Contains(err.Error(), "--on_maintenance False") {
		t.Errorf("it ignores the alarm: %v", err)
	}
}

// TestMasakariConflictThatCannotBeRead checks that a truncated response does not count as a duplicate notification,
// which would end the retries.
func TestMasakariConflictThatCannotBeRead(t *testing.T) {
	body := io.MultiReader(strings.NewReader("the host is under main"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := masakariConflict(body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want %v", err, io.ErrUnexpectedEOF)
	}
}
