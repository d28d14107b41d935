package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestBaseHasTheFormatOfADisk(t *testing.T) {
	for format, want := range map[string]string{"file": "raw", "host_device": "raw", "raw": "raw", "vmdk": "vmdk"} {
		got, err := BaseFor(t.Context(), image.Own{Target: "vda", Aside: "/missing", Format: format, Stamp: "s"})
		if want := (storage.Base{Target: "vda", Image: wire.Image{File: "/missing", Format: want}, ID: "s"}); got != want || err != nil {
			t.Errorf("got %+v and %v, want %+v", got, err, want)
		}
	}
}

func TestBaseIsIdentifiedByItsTemplates(t *testing.T) {
	for name, c := range map[string]struct {
		change func(imageHost) error
		want   string
		fails  bool
	}{
		"a template":     {func(h imageHost) error { return os.Chtimes(h.template, time.Time{}, time.Unix(7, 1)) }, "s 512@7", false},
		"it is missing":  {func(h imageHost) error { return os.Remove(h.template) }, "s", false},
		"it is a device": {func(h imageHost) error { return replaceWithLink(h.template, "/dev/zero") }, "s", false},
		"it is unknown":  {func(h imageHost) error { return replaceWithLink(h.template, h.template) }, "", true},
		"no image":       {func(h imageHost) error { return os.Remove(h.path) }, "", true},
	} {
		h := newImageHost(t)
		must(t, c.change(h))
		got, err := BaseFor(t.Context(), image.Own{Aside: h.path, Format: "qcow2", Stamp: "s"})
		if (err != nil) != c.fails || err == nil && got.ID != c.want {
			t.Errorf("%s: got %q and %v, want %q, or an error: %t", name, got.ID, err, c.want, c.fails)
		}
	}
}

func replaceWithLink(path, target string) error {
	return errors.Join(os.Remove(path), os.Symlink(target, path))
}

func TestBaseIsLostOnlyIfThatIsKnown(t *testing.T) {
	for name, c := range map[string]struct {
		change        func(imageHost)
		lost, unknown bool
	}{
		"unchanged":              {change: func(imageHost) {}},
		"written to":             {change: func(h imageHost) { must(t, os.Truncate(h.aside, 4096)) }, lost: true},
		"deleted":                {change: func(h imageHost) { must(t, os.Remove(h.aside)) }, lost: true},
		"a new template":         {change: func(h imageHost) { must(t, os.Truncate(h.template, 1024)) }, lost: true},
		"merged into":            {change: func(h imageHost) { h.editImage(func(o *image.Own) { o.Stamp = "new" }) }, lost: true},
		"damaged":                {change: func(h imageHost) { h.editImage(func(o *image.Own) { o.Damage = "wrong counts" }) }, lost: true},
		"given back":             {change: func(h imageHost) { h.editImage(func(o *image.Own) { o.IsAside = false }) }, lost: true},
		"forgotten":              {change: func(h imageHost) { must(t, os.Remove(h.recordFile())) }, lost: true},
		"an unreadable record":   {change: imageHost.breakRecord, unknown: true},
		"an unreadable image":    {change: func(h imageHost) { must(t, replaceWithLink(h.aside, h.aside)) }, unknown: true},
		"an unreadable template": {change: func(h imageHost) { must(t, replaceWithLink(h.template, h.template)) }, unknown: true},
	} {
		h := newImageHost(t)
		base, err := BaseFor(t.Context(), h.setAside())
		must(t, err)
		c.change(h)

		err = h.CheckBases(t.Context(), "u", storage.Bases{base})
		if errors.Is(err, ErrBaseLost) != c.lost || (err != nil) != (c.lost || c.unknown) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: got %v, want it lost: %t, or unknown: %t", name, err, c.lost, c.unknown)
		}
		if err := h.CheckRead(t.Context(), "u", storage.Bases{base}); (err != nil) != c.lost {
			t.Errorf("%s: got %v after a read, want an error: %t", name, err, c.lost)
		}
	}
}

func TestErrorOfABaseNamesItsDisk(t *testing.T) {
	h := newImageHost(t)
	h.Libvirt.Close()
	if _, err := h.OpenBase(t.Context(), storage.Base{Target: "vdc"}, time.Second); err == nil || !strings.Contains(err.Error(), "vdc") {
		t.Errorf("got %v, want an error about vdc", err)
	}
}

func TestBaseIsNotOpenedWhileItsNameIsLent(t *testing.T) {
	h := newImageHost(t)
	h.setAside()
	tree, err := guestxml.ReadTree(`<domain><uuid>u</uuid><devices><disk><source file="` + h.Libvirt.Images.Own +
		`/g1.u/6/vda.own.qcow2"/><backingStore><source file="` + h.aside + `"/></backingStore></disk></devices></domain>`)
	must(t, err)
	defer image.Lend(t.Context(), h.Libvirt, tree).End(t.Context())
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := h.OpenBase(ctx, storage.Base{Image: wire.Image{File: h.aside}}, time.Second)
		if ctx.Err() == nil {
			t.Errorf("got %v immediately, want a wait for the end of the loan", err)
		}
	})
}

func TestOnlyAnExpectedOverlayNeedsNoSpace(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(imageHost)
		backing *image.Image // of the second disk
		want    uint64
	}{
		"the image is in place": {prepare: func(imageHost) {}},
		"it is set aside":       {prepare: func(h imageHost) { h.setAside() }},
		"it was deleted":        {prepare: func(h imageHost) { must(t, os.Remove(h.setAside().Aside)) }, want: 7},
		"it is unfit":           {prepare: func(h imageHost) { h.editImage(func(o *image.Own) { o.Unfit = "encrypted" }) }, want: 7},
		"it is damaged": {prepare: func(h imageHost) {
			h.setAside()
			h.editImage(func(o *image.Own) { o.Damage = "wrong counts" })
		}, want: 7},
		"its name is taken": {prepare: func(h imageHost) { must(t, os.WriteFile(h.setAside().Path, nil, 0o600)) }, want: 7},
		"it has diverged": {
			prepare: func(h imageHost) { h.Cluster = clusterOnH2(func(p *core.Protection) { p.DisksSince = 4 }) }, want: 7,
		},
		"a disk is on a share": {prepare: func(imageHost) {}, backing: &image.Image{Path: "/share/b"}, want: 7},
	} {
		h := newImageHost(t)
		c.prepare(h)
		disks := []image.Disk{{Target: "vda", Allocated: 7}, {Target: "vdb", Allocated: 9, Backing: c.backing}}
		if got := h.AsReplica(t.Context(), "g1", "u", disks); got[0].Allocated != c.want || got[1].Allocated != 9 || disks[0].Allocated != 7 {
			t.Errorf("%s: got %+v from %+v, want %d bytes for vda, and no other change", name, got, disks, c.want)
		}
	}
}

func TestImagesOfACopyIncludeItsBases(t *testing.T) {
	hello := wire.Hello{Disks: []wire.Disk{{Target: "vda", Size: 1 << 20}}}
	d, err := storage.CreateDisksIn(t.TempDir()+"/1", "a", hello.Disks, nil,
		storage.Base{Target: "vda", Image: wire.Image{File: "/base", Format: "raw"}})
	must(t, err)
	defer d.Close()
	if got, want := ImagesOf(d, hello), []string{d.Path(0), "/base"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
