package backup

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRollbackStopsIfTheGuestHasMovedMeanwhile(t *testing.T) {
	h := newBackupHost(t)
	h.mux.HandleFunc("POST /v1/protections/web1/stop", func(w http.ResponseWriter, _ *http.Request) {
		p := &h.status.Protections[0]
		p.Primary, p.Phase = "h2", core.Off
		_ = json.NewEncoder(w).Encode(p)
	})
	t.Setenv("HAMGR_URL", h.url)
	a := &app{App: &command.App{Out: io.Discard, ErrOut: io.Discard}}
	a.Root(Commands)
	r := rollback{backupJob: &backupJob{app: a, guest: "web1"}, timeout: time.Minute}
	if err := r.stop(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "web1 has moved to h2") {
		t.Errorf("got %v, want a refusal to install the backup on h1", err)
	}
}
