package pools

import (
	"context"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

func TestPoolThatDoesNotRespond(t *testing.T) {
	dir, disks := newHost(t).mount("ssd"), []image.Disk{{Allocated: 1}}
	ctx, cancel := context.WithCancel(t.Context())
	if err := checkSpace(ctx, dir, "", disks); err != nil {
		t.Errorf("got %v, want no error", err)
	}
	cancel()
	if err := checkSpace(ctx, dir, "", disks); err == nil || err.Error() != dir+" does not respond" {
		t.Errorf("got %v after the time limit, want that the pool does not respond", err)
	}
}
