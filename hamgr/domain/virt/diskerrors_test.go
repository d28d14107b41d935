package virt

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnDiskError(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	var got []DiskError
	h.OnDiskError(t.Context(), "g1", func(e DiskError) { got = append(got, e) })

	h.publishDiskError("g2", `{}`)
	h.publishDiskError("g1", `[`)
	h.publishDiskError("g1", `{"qom-path": "/machine/peripheral/virtio-disk0/virtio-backend", "node-name": "#block1",
		"operation": "write", "reason": "No space", "nospace": true}`)
	for range 2 {
		check.Must(t, h.FlushEvents(t.Context()))
	}
	if want := []DiskError{{"virtio-disk0", "#block1", "write", "No space", true}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestFailedRequests(t *testing.T) {
	monitor := qmptest.NewMonitor(func(string, json.RawMessage, []*os.File) (any, error) {
		return json.RawMessage(`[{"qdev": "scsi0-0-0-0", "stats": {"failed_rd_operations": 1, "failed_wr_operations": 2,
			"failed_flush_operations": 4, "invalid_rd_operations": 8}}]`), nil
	})
	got, err := failedRequests(t.Context(), qmp.New(monitor))
	check.Must(t, err)
	if want := map[string]uint64{"scsi0-0-0-0": 7}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
