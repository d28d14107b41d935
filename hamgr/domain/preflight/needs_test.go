package preflight

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirt's test driver has no QEMU, so only the needs of a guest that is off can be determined.
func TestNeedsOfAGuestThatIsOff(t *testing.T) {
	h := hostWithNetworks(t)
	const cpu = `<cpu mode='host-passthrough'/>`
	off := virt.Info{Name: "g1", State: "shut off", XML: "<domain/>", Domain: domainFromXML(t, cpu)}
	n, err := NeedsOf(t.Context(), h, off, false)
	if err != nil || n.XML != off.XML || n.HostCPU != "" || len(n.Disks) != 0 {
		t.Errorf("got %+v (%v), want its definition, and no CPU or disk", n, err)
	}

	running := off
	running.State = "running"
	if n, err := NeedsOf(t.Context(), h, running, false); err == nil {
		t.Errorf("got %+v for a guest that runs, want an error from its monitor", n)
	}

	off.Domain = domainFromXML(t, "<devices>"+bootedDisk+"</devices>")
	if n, err := NeedsOf(t.Context(), h, off, false); err == nil || !strings.Contains(err.Error(), "emulator") {
		t.Errorf("got %+v (%v), want an error from the QEMU that is to read its disk", n, err)
	}
}

func TestSharedDiskOfAGuestThatIsOffNeedsItsOverlay(t *testing.T) {
	shared := image.Disk{Target: "vda", Shared: "nfs", File: true, Image: image.Image{Path: "/nfs/a", Format: "raw"}}
	defer func() { disksOff = image.DisksOff }()
	disksOff = func(context.Context, *virt.Host, virt.Info) ([]image.Disk, error) { return []image.Disk{shared}, nil }

	off := virt.Info{State: "shut off"}
	if _, err := replicatedDisks(t.Context(), nil, off, false); err == nil || !strings.Contains(err.Error(), "start it once") {
		t.Errorf("got %v, want a refusal", err)
	}
	if disks, err := replicatedDisks(t.Context(), nil, off, true); err != nil || len(disks) != 1 || disks[0].Image != shared.Image {
		t.Errorf("got %+v (%v) for a disk that is copied, want it as it is", disks, err)
	}
}

func TestDisksOfARunningGuestAreListedOnlyWithoutOtherJobs(t *testing.T) {
	h := hostWithNetworks(t)
	running := virt.Info{Name: "test", State: "running", Domain: domainFromXML(t, "<devices>"+bootedDisk+"</devices>")}
	defer func() { jobsOfOthers = foreignBlockJobs }()
	for want, c := range map[string]struct {
		jobs finding.List
		err  error
	}{
		"a backup":      {jobs: finding.List{finding.Block(finding.GuestState, "a backup")}},
		"no answer":     {err: errors.New("no answer")},
		"not supported": {}, // The test driver cannot list disks.
	} {
		jobsOfOthers = func(context.Context, *virt.Host, virt.Info) (finding.List, error) { return c.jobs, c.err }
		if _, err := replicatedDisks(t.Context(), h, running, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
