package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

const (
	wrongBitmap = "block 0 of disk vda in the replica on h2 has changed without a write"
	nightlyLine = "backup web1 DIR --since last --max-chain 2 --keep-last 1"
)

// withWrongBitmap returns a host with one backup, whose bitmaps never have a block. Its leader records mismatches only
// if *upgraded is true.
func withWrongBitmap(t *testing.T, upgraded *bool) (h *backupHost, alarms *[]string) {
	h, alarms = newBackupHost(t), new([]string)
	h.bitmaps = true
	h.mux.HandleFunc("POST /v1/protections/web1/backup-mismatch", func(w http.ResponseWriter, r *http.Request) {
		if !*upgraded {
			http.NotFound(w, r)
			return
		}
		var m apiv1.BackupMismatch
		_ = json.NewDecoder(r.Body).Decode(&m)
		*alarms, h.status.Protections[0].Mismatch = append(*alarms, m.Cause), m.Cause
	})
	h.want(0, nightlyLine)
	return h, alarms
}

func TestWrongBitmapRaisesTheAlarmAndStopsPruning(t *testing.T) {
	h, alarms := withWrongBitmap(t, new(true))
	h.want(0, nightlyLine, wrongBitmap, "comparing all blocks", "because the bitmap of changed blocks was wrong")
	if r := h.lastReport(); r.Error != "" {
		t.Errorf("got the report %+v, want a success", r)
	}
	guest := h.status.Protections[0]
	guest.Verified = core.Verification{Time: time.Now(), Incomplete: "it was cancelled"}
	h.status.Protections = []apiv1.ProtectionStatus{guest}
	h.want(0, nightlyLine+" -o json", "this is a full backup", `"earlier backups or the replica may be wrong`)
	if len(*alarms) != 1 || !strings.HasPrefix((*alarms)[0], wrongBitmap) {
		t.Errorf("got the alarms %q, want one", *alarms)
	}

	h.want(4, "backup prune web1 DIR --keep-last 1", "no backup can be removed", wrongBitmap)
	h.want(0, "backup prune web1 DIR --keep-last 1 --dry-run", "Would remove", "warning: no backup can be removed")
	h.status.Protections = nil // The status cannot be read.
	h.want(0, "backup web1 DIR --keep-last 1", "nothing is pruned until hamgr verify web1")
	guest.Verified.Incomplete, guest.Mismatch = "", ""
	h.status.Protections = []apiv1.ProtectionStatus{guest}
	h.want(0, "backup web1 DIR --keep-last 1", "Pruned 4 backups")
}

func TestMismatchAlarmAloneStopsPruning(t *testing.T) {
	h, _ := withWrongBitmap(t, new(true))
	h.status.Protections[0].Mismatch = wrongBitmap
	h.want(0, "backup web1 DIR --keep-last 1", "nothing is pruned until hamgr verify web1", wrongBitmap)
	h.want(4, "backup prune web1 DIR --keep-last 1", "no backup can be removed", wrongBitmap)
	guest := h.status.Protections[0]
	guest.Mismatch, h.status.Protections = "", nil
	h.want(0, "backup web1 DIR --keep-last 1", "nothing is pruned, because the alarms of web1 are unknown")
	h.status.Protections = []apiv1.ProtectionStatus{guest}
	h.want(0, "backup web1 DIR --keep-last 1", "Pruned 3 backups")
}

func TestPruneRefusesWhileAMismatchIsRecordedOrUnknown(t *testing.T) {
	const prune = "backup prune web1 DIR --keep-last 1"
	failing := func(code string, status int) string {
		cluster := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if status == http.StatusOK {
				w.Header().Set(apiv1.StaleHeader, "h1 has no leader")
			}
			w.WriteHeader(status)
			_ = json.NewEncoder(w).Encode(map[string]any{"error": apiv1.Failure(code, "", "no answer")})
		}))
		t.Cleanup(cluster.Close)
		return cluster.URL
	}
	h, _ := withWrongBitmap(t, new(false))
	cluster, unprotected := h.url, failing(apiv1.CodeNotFound, http.StatusNotFound)
	h.url = unprotected
	h.want(0, prune, "Removed 0")
	h.url = failing(apiv1.CodeFailed, http.StatusInternalServerError)
	h.want(1, prune, "alarms of web1 are unknown")
	h.url = failing("", http.StatusOK)
	h.want(1, prune, "alarms of web1 are unknown", "h1 has no leader")

	usual, data := command.ConfigPath, t.TempDir()
	t.Cleanup(func() { command.ConfigPath = usual })
	command.ConfigPath = data + "/hamgr.yaml"
	check.Must(t, os.WriteFile(command.ConfigPath, fmt.Appendf(nil, "socket: %s/missing\ndata_dir: %[1]s\nidentity: %[1]s/identity", data), 0o600))
	for _, want := range []int{0, 5} { // No daemon runs, at first because this machine is in no cluster.
		var out bytes.Buffer
		code := run(t.Context(), []string{"backup", "prune", "web1", h.dir, "--keep-last", "1"}, &out, &out)
		if code != want || !strings.Contains(out.String(), "are unknown") {
			t.Errorf("got exit code %d and %q, want %d", code, &out, want)
		}
		check.Must(t, os.MkdirAll(data+"/raft/snapshots", 0o700))
	}

	h.url = cluster
	h.want(1, nightlyLine, "could not be raised")
	for _, h.url = range []string{cluster, unprotected} {
		h.want(4, prune, wrongBitmap)
	}
}

func TestMismatchIsNotLostWithAnOlderLeader(t *testing.T) {
	upgraded := false
	h, alarms := withWrongBitmap(t, &upgraded)
	guests := h.status.Protections
	for _, h.status.Protections = range [][]apiv1.ProtectionStatus{nil, guests} { // The second is the timer's retry.
		h.want(1, nightlyLine, "web1 is backed up", "could not be raised")
		if r := h.lastReport(); !strings.Contains(r.Error, wrongBitmap) {
			t.Errorf("got the report %+v, want the mismatch as its error", r)
		}
	}
	upgraded = true
	if h.want(0, "backup web1 DIR --keep-last 1", "nothing is pruned"); len(*alarms) != 1 {
		t.Errorf("got the alarms %q, want one", *alarms)
	}
}

func TestOutputSaysWhatWasRead(t *testing.T) {
	r := backupResult{}
	for _, step := range []struct{ since, all, want string }{
		{"", "", ""},
		{"../web1-1", "", "Read 3 MiB: the blocks that were written since then, and a sample of the others.\n"},
		{"../web1-1", "the guest is off", "Read all 3 MiB of its data to find the changes, because the guest is off.\n"},
	} {
		var out strings.Builder
		r.Since, r.ReadAll, r.Read = step.since, step.all, 3<<20
		r.describe(&out)
		if _, got, _ := strings.Cut(out.String(), "\n"); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}
