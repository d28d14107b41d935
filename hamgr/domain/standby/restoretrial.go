package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/nameuuid"
)

// TryRestored checks that libvirt and QEMU can start a definition with restored images, which are given by target. The
// guest itself may be running, because the paused trial has another name and is isolated like a rehearsal. It has no
// networks, firmware or TPM; preflight.CheckBoot covers those. The error is ErrNotIsolated if no trial is possible.
func TryRestored(ctx context.Context, h *virt.Host, xml string, images map[string]string) error {
	d, text, err := render(restoreTrialTree(xml, images))
	if err != nil {
		return err
	}
	if err := h.ChownToQEMU(ctx, d, slices.Collect(maps.Values(images))); err != nil {
		return err
	}
	return h.WhileStarting(ctx, d.Name, "test the restored definition", func(c *libvirt.Connect) error {
		// libvirt destroys the trial if this process is killed.
		trial, err := c.DomainCreateXML(text, libvirt.DOMAIN_START_PAUSED|libvirt.DOMAIN_START_AUTODESTROY)
		if err != nil {
			return explainStartError(err)
		}
		return errors.Join(trial.Destroy(), trial.Free())
	})
}

func restoreTrialTree(xml string, images map[string]string) (guestxml.Tree, error) {
	t, err := guestxml.ReadTree(xml)
	if err != nil {
		return t, err
	}
	// The same guest always gets the same name, because libvirt keeps a log for each name.
	id := nameuuid.New(nameuuid.OID, t.FindElement("uuid").NotNil().Text())
	makeRehearsal(t, rand.Text(), "hamgr-rollback-"+id[:8], id)
	t.SelectElement("os").NotNil().RemoveAttr("firmware")
	removeAll(t.Element, "os/firmware", "os/loader", "os/nvram", "os/varstore", "sysinfo/system/entry[@name='uuid']",
		"devices/tpm", "devices/interface")
	for _, disk := range t.Devices("disk") {
		if images[virt.TargetDev(disk)] == "" && disk.SelectElement("readonly") == nil { // The guest may be using it.
			disk.Remove()
		}
	}
	return t, isolate(t)
}
