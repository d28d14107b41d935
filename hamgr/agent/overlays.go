package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

const (
	// mergeEvery is the time between two looks for overlays that nobody needs any more.
	mergeEvery = 5 * time.Second
	// mergeLimit is how long other guests wait for one. QEMU goes on, and it has its turn again.
	mergeLimit = 5 * time.Minute
	// removeLimit is for what is merged.
	removeLimit = 10 * time.Second
)

// mergeOverlays has guests that are not protected any more write to their images on shared storage again, with all
// that they have written since (image.CreateOverlays). One after another does: the storage is the same.
func (a *Agent) mergeOverlays(ctx context.Context) {
	for wait.Sleep(ctx, mergeEvery) == nil {
		overlays, _ := filepath.Glob(filepath.Join(a.node.DiskDir, "*", "*", "*.qcow2")) // the pattern is right
		for _, path := range overlays {
			a.mergeOverlay(ctx, path)
		}
	}
}

func (a *Agent) mergeOverlay(ctx context.Context, path string) {
	name, uuid, ok := a.node.GuestOf(filepath.Dir(filepath.Dir(path)))
	if !ok || !protocol.Released(a.node.Name, name, uuid, a.agreed()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mergeLimit)
	defer cancel()
	merged, err := image.MergeOverlays(ctx, a.node.Libvirt, name, uuid)
	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), removeLimit) // nobody asks for these again
	defer cancel()
	for _, overlay := range merged {
		used, e := image.InUse(ctx, a.node.Libvirt, []string{overlay}, "")
		if e == nil && !used {
			a.node.Log.Info("merged the overlay into the guest's shared image", "domain", name, "overlay", overlay)
			e = os.Remove(overlay)
			storage.RemoveEmpty(filepath.Dir(overlay))
		}
		err = errors.Join(err, e)
	}
	if err != nil {
		a.node.Log.Warn("could not merge the guest's overlays into its shared images; retrying", "domain", name, "err", err)
	}
}
