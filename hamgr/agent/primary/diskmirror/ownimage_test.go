package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

const homeUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a07"

// home is the host h1, which has the image of a guest that runs on h2. It is also the guest's cluster.
type home struct {
	*Tracker
	node.Cluster
	t       *testing.T
	state   core.State
	guest   core.Protection
	path    string
	logged  strings.Builder
	silence error // of h2
}

func (h *home) State() core.State {
	h.state.Protections = map[string]core.Protection{"homed": h.guest}
	return h.state
}

func homeXML(path, format string) string {
	return fmt.Sprintf(`<domain type="test"><name>homed</name><uuid>%s</uuid><memory>65536</memory><os><type>hvm</type></os>`+
		`<devices><disk type="file" device="disk"><driver type="%s"/><source file="%s"/><target dev="vda"/></disk></devices></domain>`,
		homeUUID, format, path)
}

func newHome(t *testing.T) *home {
	h := &home{t: t, path: t.TempDir() + "/homed.raw", state: core.State{Nodes: map[string]core.Node{}}}
	h.guest.Domain, h.guest.UUID, h.guest.Primary, h.guest.Phase = "homed", homeUUID, "h2", core.Solo
	n := node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, h)
	n.HasReplica = func(string) bool { return false }
	n.Host = func(core.Node) hosts.Host {
		return hosts.Host{Definition: func(context.Context, string) (string, error) { return homeXML("/4/vda.raw", "raw"), h.silence }}
	}
	var err error
	n.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { n.Libvirt.Close() })
	n.Libvirt.Images.Own, n.Libvirt.Log = t.TempDir(), n.Log
	h.Tracker = NewTracker(n, "homed", slog.New(slog.NewTextHandler(&h.logged, nil)))

	domain, err := guestxml.Parse(homeXML(h.path, "raw"))
	check.Must(t, errors.Join(err, os.WriteFile(h.path, make([]byte, 512), 0o600)))
	n.RecordOwn(t.Context(), virt.Info{Name: "homed", UUID: homeUUID, Domain: domain},
		[]image.Disk{{Target: "vda", Image: image.Image{Path: h.path, Format: "raw"}}})
	return h
}

// comeBack starts the guest on an overlay over its image. libvirt's test driver has no block jobs, so a merge fails.
func (h *home) comeBack() virt.Info {
	ctx, host := h.t.Context(), h.node.Libvirt
	overlay := filepath.Join(host.Images.Own, "homed."+homeUUID, "6", storage.OwnOverlayName("vda"))
	header := qcow2.Header{BackingFile: h.path + ".hamgr-base", BackingFormat: "raw"}.Bytes()
	check.Must(h.t, errors.Join(
		h.node.SetAside(ctx, "homed", homeUUID, homeXML("/4/vda.raw", "raw")), os.MkdirAll(filepath.Dir(overlay), 0o700),
		os.WriteFile(overlay, append(header, make([]byte, 512)...), 0o600),
		host.Define(ctx, homeXML(overlay, "qcow2")), host.StartDomain(ctx, "homed", 0, nil)))
	h.t.Cleanup(func() {
		check.Must(h.t, host.WithDomain(context.WithoutCancel(ctx), "homed", "remove", func(d *libvirt.Domain) error {
			_ = d.Destroy() // It may be off.
			return d.Undefine()
		}))
	})
	h.guest.Primary = "h1"
	info, err := host.Inspect(ctx, "homed")
	check.Must(h.t, err)
	info.PID = 7
	return info
}

func TestWhenAGuestThatHasReturnedIsMerged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*home, *virt.Info)
		tried  bool
		want   string // in the log
	}{
		"it has arrived": {func(*home, *virt.Info) {}, true, "stays on its overlays"},
		"it has stopped since": {
			func(h *home, _ *virt.Info) { check.Must(t, h.node.Libvirt.Destroy(t.Context(), "homed")) }, true, "own images again",
		},
		"it has no overlay":         {func(_ *home, i *virt.Info) { i.Domain.Devices.Disks = nil }, false, ""},
		"its overlay is missing":    {func(_ *home, i *virt.Info) { check.Must(t, os.Remove(image.FilesByTarget(i.Domain)["vda"])) }, false, "no such file"},
		"it has taken too long":     {func(h *home, i *virt.Info) { h.mergeGivenUp = i.PID }, false, ""},
		"its host is being emptied": {func(h *home, _ *virt.Info) { h.state.Nodes["h1"] = core.Node{Leaving: true} }, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHome(t)
			info := h.comeBack()
			c.change(h, &info)
			givenUp := h.mergeGivenUp
			tried, log := h.ReturnToOwnImages(t.Context(), h.guest, info), h.logged.String()
			if tried != c.tried || !strings.Contains(log, c.want) || strings.Count(log, "\n") != min(len(c.want), 1) || h.mergeGivenUp != givenUp {
				t.Errorf("got tried = %t, the log %q and the given-up QEMU %d, want %t and %q", tried, log, h.mergeGivenUp, c.tried, c.want)
			}
		})
	}
}

func TestMergeWaitsForTheArrivalButNotOnAFailingHost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*home)
		want   bool
		after  time.Duration
	}{
		"it has arrived":      {func(*home) {}, true, 0},
		"its host is failing": {func(h *home) { h.state.Nodes["h2"] = core.Node{Failing: true} }, false, 0},
		"its disk has failed": {func(h *home) {
			h.state.Parts = map[string][]core.PartRecord{"h2": {{Part: core.Part{
				Kind: core.StoragePart, Name: "/ssd", Health: core.HealthFailed, Guests: []string{"homed"},
			}}}}
		}, false, 0},
		"it is being restored": {func(h *home) {
			restored := time.Now().Add(time.Second)
			h.node.HasReplica = func(string) bool { return time.Now().Before(restored) }
		}, true, time.Second},
		"its disks are not flushed": {func(h *home) { h.guest.Unflushed.Host = "h2" }, false, arrivalWait},
	} {
		h := newHome(t)
		synctest.Test(t, func(t *testing.T) {
			c.change(h)
			began := time.Now()
			if got := h.mayMerge(t.Context(), h.guest); got != c.want || time.Since(began) != c.after {
				t.Errorf("%s: got %t after %v, want %t after %v", name, got, time.Since(began), c.want, c.after)
			}
		})
	}
}

func TestOnlyDevicesThatAreSetAsideGetAStamp(t *testing.T) {
	for name, c := range map[string]struct {
		device  bool
		silence error
	}{"a device": {device: true}, "a file": {}, "the guest's host is silent": {true, errors.New("no route to host")}} {
		h := newHome(t)
		h.silence = c.silence
		got := h.setDevicesAside(t.Context(), homeUUID, []storage.FileVersion{{Path: h.path, Device: c.device}})
		own, _, err := image.OwnAt(h.node.Libvirt, homeUUID, h.path)
		want := map[string]string{}
		if c.device && c.silence == nil {
			want[h.path] = own.Stamp
		}
		if failed := c.silence != nil; !maps.Equal(got, want) || own.IsAside == failed || (h.logged.Len() > 0) != failed || err != nil {
			t.Errorf("%s: got %v, %+v (%v) and the log %q, want %v", name, got, own, err, h.logged.String(), want)
		}
	}
}

func TestHandoverSetsOnlyDevicesAsideAtOnce(t *testing.T) {
	for _, device := range []bool{false, true} {
		h := newHome(t)
		h.last = &Mirror{session: Session{Info: virt.Info{UUID: homeUUID, Domain: new(libvirtxml.Domain)}}}
		w := pausedOn(t, h.path)
		w.paused[0].Device = device // The flush then finds that it has changed.
		err := h.storeHandover(t.Context(), w)
		if _, missing := os.Stat(h.path); (missing != nil) != device || (err != nil) != device {
			t.Errorf("device = %t: got %v, and %v for its name", device, err, missing)
		}
	}
}
