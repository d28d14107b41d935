package virt

import (
	"slices"
	"testing"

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
		"operation": "write", "reason": "No space", "nospace": true, "action": "stop"}`)
	for range 2 {
		check.Must(t, h.FlushEvents(t.Context()))
	}
	if want := []DiskError{{"virtio-disk0", "#block1", "write", "No space", true, "stop"}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
