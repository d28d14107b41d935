package primary

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestIsStartedFromItsSetAsideImageOnlyIfThatIsWhole(t *testing.T) {
	unreadableNotes := func(h *virt.Host, _ string) error { return os.WriteFile(h.Images.Own+"/merges", nil, 0o600) }
	for name, c := range map[string]struct {
		prepare func(h *virt.Host, uuid string) error
		noDisks bool
		want    string
	}{
		"it is unchanged":        {prepare: func(*virt.Host, string) error { return nil }, want: "<nil>"},
		"it is partly merged":    {prepare: func(h *virt.Host, uuid string) error { return image.BeginMerge(t.Context(), h, uuid, "vda") }, want: "unfinished"},
		"its merges are unknown": {prepare: unreadableNotes, want: "not a directory"},
		"no disk is replicated":  {prepare: unreadableNotes, noDisks: true, want: "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			p := guestIn(core.Buffer, core.Recovering)
			p.ColdStart, p.Disks = true, !c.noDisks
			m := newJob(t, &fakeCluster{}, p).machine
			h, err := virt.Open(t.Context(), "test:///default")
			check.Must(t, err)
			defer h.Close()
			h.Images.Own, h.Log, m.node.Libvirt = t.TempDir(), m.node.Log, h

			path := t.TempDir() + "/g1.raw"
			check.Must(t, errors.Join(os.WriteFile(path, nil, 0o600), h.Define(t.Context(), strings.Replace(testDomain, "</os>",
				`</os><devices><disk type="file"><source file="`+path+`"/><target dev="vda"/></disk></devices>`, 1))))
			defer func() {
				check.Must(t, h.WithDomain(t.Context(), "g1", "remove", func(d *libvirt.Domain) error {
					_ = d.Destroy() // It may be off.
					return d.Undefine()
				}))
			}()
			info, err := h.Inspect(t.Context(), "g1")
			check.Must(t, err)
			check.Must(t, errors.Join(
				image.RecordOwn(t.Context(), h, info, []image.Disk{{Target: "vda", Image: image.Image{Path: path, Format: "raw"}}}, 1),
				image.SetAside(t.Context(), h, info.UUID, image.Departure{Now: info.Domain, Holds: func() bool { return true }}),
				c.prepare(h, info.UUID)))

			p.UUID = info.UUID
			err = m.start(t.Context(), p)
			if _, missing := os.Stat(path); !strings.Contains(fmt.Sprint(err), c.want) || (missing == nil) != (err == nil) {
				t.Errorf("got %v, and %v for the image's name, want %q", err, missing, c.want)
			}
		})
	}
}
