package client

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestSnapshotRequests(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/protections/{guest}/snapshots", func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(apiv1.GuestSnapshots{Domain: r.PathValue("guest")})
	})
	mux.HandleFunc("POST /v1/protections/{guest}/snapshots", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		json.NewEncoder(w).Encode(apiv1.SnapshotChange{Domain: r.PathValue("guest"), Action: string(body)})
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	const guest, want = "web 1?", `{"action":"create","name":"s1","freeze":"on","id":"7"}`
	c := NewClient(server.URL, nil)
	if list, err := c.Snapshots(t.Context(), guest); err != nil || list.Domain != guest {
		t.Errorf("got %+v and %v, want the list of %q", list, err, guest)
	}
	q := apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotCreate, Name: "s1", Freeze: apiv1.FreezeOn, ID: "7"}
	if got, err := c.ChangeSnapshot(t.Context(), guest, q); err != nil || got.Domain != guest || got.Action != want {
		t.Errorf("got %+v and %v, want the request %s for %q", got, err, want, guest)
	}
}

func TestMismatchOfABackupIsReportedOrFails(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/protections/web1/backup-mismatch", func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); string(body) != `{"cause":"block 7"}` {
			http.Error(w, string(body), http.StatusBadRequest)
		}
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	for guest, recorded := range map[string]bool{"web1": true, "web2": false} {
		err := NewClient(server.URL, nil).ReportBackupMismatch(t.Context(), guest, apiv1.BackupMismatch{Cause: "block 7"})
		if (err == nil) != recorded {
			t.Errorf("%s: got %v, want a success: %t", guest, err, recorded)
		}
	}
}
