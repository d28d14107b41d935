package serve

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/logs"
)

// TestPriorities: journalctl -p warning finds what somebody has to look at, whichever logger has written it.
func TestPriorities(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(priorityWriter{&out}, nil)).With("node", "h1")
	log.Info("the level=WARN of another")
	log.Error("broken")
	logEvent(log, core.Event{Kind: core.Synced, Domain: "web1"})
	logEvent(log, core.Event{Kind: core.GoSolo, Domain: "web1", Node: "h2", Cause: "no heartbeat"})
	logs.HCLog(log, "raft", nil).Warn("slow disk")
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	for i, want := range []string{"<6>time=", "<3>time=", "<6>time=", "<4>time=", "<4>time="} {
		if i >= len(lines) || !strings.HasPrefix(lines[i], want) {
			t.Fatalf("line %d does not begin with %s:\n%s", i, want, out.String())
		}
	}
	if !strings.Contains(lines[3], `what=solo domain=web1 host=h2 target="" generation=0 cause="no heartbeat"`) {
		t.Error(lines[3])
	}
}

func TestStalledJournalDoesNotBlockTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal, stream := io.Pipe()
		q, began := newLogQueue(stream), time.Now()
		defer close(q)
		for range 2 * logBacklog {
			q.Write([]byte("x"))
		}
		time.AfterFunc(time.Second, func() { stream.Close() })
		waited := time.Since(began)
		if kept, _ := io.ReadAll(journal); waited != 2*logPatience || len(kept) != logBacklog+1 {
			t.Errorf("got %d lines and a wait of %v, want the backlog and two short waits", len(kept), waited)
		}

		began = time.Now()
		if n, _ := q.Write([]byte("x")); n != 1 || time.Since(began) > 0 {
			t.Errorf("got %d bytes after %v, want 1 at once", n, time.Since(began))
		}
	})
}
