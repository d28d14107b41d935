package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"uuid"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/safepath"
)

// tuneTrials serializes the trials, which share a directory.
var tuneTrials sync.Mutex

// TryTuned checks that QEMU starts with the devices of a tuned definition. The guest may be running meanwhile, because
// the trial has its own name, no network and an empty disk.
func TryTuned(ctx context.Context, h *virt.Host, text string) error {
	tuneTrials.Lock()
	defer tuneTrials.Unlock()

	dir := filepath.Join(h.Images.Own, "tuning")
	err := safepath.Beside(dir, os.RemoveAll) // An earlier process may have left it behind.
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := safepath.MkdirAll(dir, 0o711); err != nil { // QEMU's user must be able to traverse it.
		return err
	}
	defer os.RemoveAll(dir)
	empty := filepath.Join(dir, "empty.raw")
	f, err := safepath.OpenFile(empty, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(1<<20), f.Close()); err != nil {
		return err
	}

	token := rand.Text()
	d, trial, err := tuneTrial(text, empty, token)
	if err != nil {
		return err
	}
	if err := h.ChownToQEMU(ctx, d, []string{empty}); err != nil {
		return err
	}
	return startAndDiscard(ctx, h, d, token, trial)
}

// tuneTrial reduces a definition to the CPU, the machine type and the kinds of devices that hamgr tune changes. Every
// virtio disk uses the image at emptyDisk.
func tuneTrial(text, emptyDisk, token string) (*libvirtxml.Domain, string, error) {
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return nil, "", err
	}

	removeAll(t.Element, "memtune", "numatune", "cputune", "blkiotune", "resource", "launchSecurity", "sysinfo")
	id := uuid.New().String()
	renameAsTest(t, "hamgr-trial-"+id[:8], id)
	t.SetOwn(virt.MarkNamespace, temporaryMark(token).Element())
	useOnDemandMemory(t)

	firmware := t.SelectElement("os").NotNil() // The trial does not boot.
	firmware.RemoveAttr("firmware")
	keepChildren(firmware, "type")

	keepChildren(t.SelectElement("devices").NotNil(),
		"emulator", "controller", "video", "memballoon", "rng", "disk", "interface")
	for _, disk := range t.Devices("disk") {
		if disk.FindElement("target[@bus='virtio']") == nil {
			disk.Remove()
			continue
		}
		image.SetSource(disk, image.Image{Path: emptyDisk, Format: "raw"})
		guestxml.Put(disk, "readonly", etree.NewElement("readonly")) // Only read-only disks can share an image.
	}
	for _, n := range t.Devices("interface") {
		if err := isolateInterface(n); err != nil {
			return nil, "", err
		}
	}
	return render(t, nil)
}
