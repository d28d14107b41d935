package virt

import (
	"encoding/json"
	"maps"
	"os"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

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
