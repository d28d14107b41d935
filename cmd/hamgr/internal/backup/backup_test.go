package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

const snapshotUUID = "6f1d3c0a-52f4-4c7e-9d59-0c1b7a3e8f21"

// backupHost serves snapshots of guests that have one disk of one block.
type backupHost struct {
	*testing.T
	url, dir string
	mux      *http.ServeMux

	mu       sync.Mutex // guards the remaining fields
	night    int
	addedVDB bool   // to the persistent definition
	bitmaps  bool   // the guest runs, and its bitmaps miss every change
	devices  string // further ones in the definition

	noAutostart bool
	reports     []apiv1.BackupReport
	status      apiv1.Status

	statusRequests int
}

func newBackupHost(t *testing.T) *backupHost {
	mux := http.NewServeMux()
	h := &backupHost{T: t, dir: filepath.Join(t.TempDir(), "backups"), mux: mux}
	mux.HandleFunc("POST /v1/guests/{guest}/snapshots", h.snapshot)
	mux.HandleFunc("POST /v1/snapshots/{id}", h.read)
	mux.HandleFunc("POST /v1/protections/{guest}/backup-report", func(_ http.ResponseWriter, r *http.Request) {
		var report apiv1.BackupReport
		_ = json.NewDecoder(r.Body).Decode(&report)
		h.reports = append(h.reports, report)
	})

	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) {
		h.statusRequests++
		_ = json.NewEncoder(w).Encode(h.status)
	})
	mux.HandleFunc("GET /v1/protections/{guest}", func(w http.ResponseWriter, _ *http.Request) {
		if len(h.status.Protections) == 0 {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(h.status.Protections[0])
	})
	var p apiv1.ProtectionStatus
	p.Domain, p.UUID, p.Primary = "web1", "another UUID than that of the snapshots", "h1"
	h.status = apiv1.Status{Node: "h1", Leader: "h1", Index: 1, Protections: []apiv1.ProtectionStatus{p}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.mu.Lock()
		defer h.mu.Unlock()
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	h.url = server.URL
	return h
}

func (h *backupHost) snapshot(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("guest")
	definition := func(targets ...string) string {
		text := fmt.Sprintf("<domain type='test'><name>%s</name><uuid>%s</uuid><memory>1024</memory>"+
			"<os><type>hvm</type></os><devices>%s", name, snapshotUUID, h.devices)
		for _, target := range targets {
			text += fmt.Sprintf("<disk type='file'><source file='/srv/%s'/><target dev='%[1]s'/></disk>", target)
		}
		return text + "</devices></domain>"
	}
	h.night++
	s := apiv1.Snapshot{ID: "s", Node: "h2", Domain: name, UUID: snapshotUUID, XML: definition("vda"), Consistency: apiv1.WasOff,
		Autostart: new(!h.noAutostart),
		Time:      time.Date(2020, 1, h.night, 12, 0, 0, 0, time.UTC),
		Disks:     []apiv1.SnapshotDisk{{Target: "vda", Size: wire.SumBlock}}}
	if h.bitmaps {
		s.Consistency, s.Bitmap, s.EarlierBitmaps = apiv1.Frozen, fmt.Sprint(h.night), []string{fmt.Sprint(h.night - 1)}
	}
	if h.addedVDB {
		s.PersistentXML = definition("vda", "vdb")
	}
	_ = json.NewEncoder(w).Encode(s)
}

func (h *backupHost) read(w http.ResponseWriter, r *http.Request) {
	var q apiv1.SnapshotRead
	_ = json.NewDecoder(r.Body).Decode(&q)
	block := bytes.Repeat([]byte{byte(h.night)}, wire.SumBlock)
	if sum := wire.SumOf(block); q.Since != "" {
		_, _ = w.Write([]byte(apiv1.UnchangedSum))
	} else if q.Sums > 0 {
		_, _ = w.Write(sum[:])
	} else if len(q.Blocks) > 0 {
		_, _ = w.Write(block)
	}
}

// want runs a command line, in which DIR stands for the backup directory, and checks its exit code and its output.
func (h *backupHost) want(code int, line string, texts ...string) string {
	h.Helper()
	var out bytes.Buffer
	args := strings.Fields("--url " + h.url + " " + strings.ReplaceAll(line, "DIR", h.dir))
	if got := run(h.Context(), args, &out, &out); got != code {
		h.Errorf("hamgr %s: got exit code %d, want %d:\n%s", line, got, code, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			h.Errorf("hamgr %s: got\n%s\nwant %q", line, &out, text)
		}
	}
	return out.String()
}

func (h *backupHost) lastReport() apiv1.BackupReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.reports[len(h.reports)-1]
}

func TestBackupListVerifyPrune(t *testing.T) {
	h := newBackupHost(t)
	h.want(3, "backup list web1 DIR", "there is no backup of web1")
	h.want(0, "backup web1 DIR --since last --overdue-after 36h", "full backup", "did not exist", "mounted")
	if r := h.lastReport(); r.Error != "" || r.OverdueAfterS == nil || *r.OverdueAfterS != 36*3600 {
		t.Errorf("got the report %+v, want a success that is overdue after 36 hours", r)
	}
	h.want(0, "backup web1 DIR --since last", "the changes since web1-20200101T120000Z")
	h.want(0, "backup list web1 DIR", "web1-20200102T120000Z", "incremental")
	h.want(0, "backup verify web1 DIR", "Verified 2 backups")

	check.Must(t, os.Truncate(filepath.Join(h.dir, "web1-20200101T120000Z/vda.qcow2"), 100))
	h.want(1, "backup verify web1 DIR -o json", `"status": "damaged"`, "2 of 2 backups failed")
	h.want(1, "restore web1 DIR --yes", "web1 was not restored", "vda.qcow2")
	h.want(1, "backup web1 DIR --since web1-20200102T120000Z", "marked as damaged")
	if r := h.lastReport(); !strings.Contains(r.Error, "marked as damaged") {
		t.Errorf("got the report %+v, want the failure", r)
	}
	h.want(0, "backup web1 DIR --since last", "this is a full backup", "marked as damaged")
	h.want(0, "backup prune web1 DIR --keep-last 1 --dry-run", "Would remove 2 backups")
	h.want(0, "backup web1 DIR --since last --keep-last 1", "Pruned 2 backups")
	h.want(0, "backup prune web1 DIR --keep-last 1", "needed by web1-20200104T120000Z", "Removed 0 backups")
}

func TestBackupNamesAMissingDisk(t *testing.T) {
	h := newBackupHost(t)
	h.addedVDB = true
	h.want(0, "backup web1 DIR", "does not contain: disk vdb (/srv/vdb)")
	h.want(0, "backup list web1 DIR -o json", "disk vdb (/srv/vdb)")
}

func TestGuestNamedLikeASubcommand(t *testing.T) {
	h := newBackupHost(t)
	for _, name := range []string{"list", "verify", "prune", "restore"} {
		h.want(0, "backup "+name+" DIR --freeze off", name+" is backed up")
		h.want(0, "backup --since last "+name+" DIR", "the changes since "+name)
		h.want(0, "backup "+name+" DIR --nbd DIR/socket -- true", "read over NBD")
		h.want(0, "backup verify "+name+" DIR", "Verified 3 backups")
		h.want(3, "backup restore "+name+" DIR/none", "there is no backup of "+name)
	}
	h.want(0, `backup --systemd-instance my\x20web-1 DIR`, "my web-1 is backed up")
}

func TestBackupUsage(t *testing.T) {
	h := newBackupHost(t)
	h.want(2, "backup web1", "expected two arguments")
	h.want(2, "backup prune web1 DIR", "must keep at least one backup")
	h.want(2, "backup prune web1 DIR --keep-last 1 --keep-daily -1", "negative")
	h.want(2, "backup web1 DIR --keep-last 0", "must keep at least one backup")
	h.want(2, "backup list web1 DIR --since last", "--since cannot be used")
	h.want(2, "backup web1 DIR --freeze-timeout 2h", "--freeze-timeout")
	h.want(2, "backup web1 DIR --disks /srv", "unknown flag: --disks")
	h.want(2, "backup web1 DIR --nbd /run/s", "must be used together")
	if h.night > 0 || len(h.reports) > 0 {
		t.Errorf("got %d snapshots and %d reports, want none", h.night, len(h.reports))
	}
}
