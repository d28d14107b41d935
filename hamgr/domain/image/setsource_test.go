package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// TestBackingStore checks that the XML names the backing image, because AppArmor allows only the files that it lists.
// libvirt must still look for the templates of a qcow2 image.
func TestBackingStore(t *testing.T) {
	for image, want := range map[Image]string{
		{Path: "/srv/vms/g1", Format: "raw", Inode: 5}: `<backingStore type="file"><format type="raw"/><source file="/srv/vms/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/san/g1", Format: "raw"}:           `<backingStore type="block"><format type="raw"/><source dev="/srv/san/g1"/><backingStore/></backingStore>`,
		{Path: "/dev/vg/g1", Format: "qcow2"}:          `<backingStore type="block"><format type="qcow2"/><source dev="/dev/vg/g1"/></backingStore>`,
		{Path: "rbd:pool/image", Format: "raw"}:        "",
		{}:                                             "",
	} {
		if got := guestxml.Text(backingStore([]Image{image})); got != want {
			t.Errorf("%+v: got %s, want %s", image, got, want)
		}
	}
}

func TestDiskListsTheTemplatesOfItsBackingImage(t *testing.T) {
	dir := t.TempDir()
	must(t, errors.Join(os.MkdirAll(dir+"/pool/images", 0o700), os.Symlink("pool/images", dir+"/link")))
	for name, header := range map[string]qcow2.Header{
		"/raw":           {},
		"/pool/old":      {BackingFile: dir + "/raw", BackingFormat: "raw"},
		"/link/relative": {BackingFile: "../old", BackingFormat: "qcow2"},
		"/old":           {}, // ".." leads here if the link is ignored.
		"/remote":        {BackingFile: "nbd://127.0.0.1/export", BackingFormat: "raw"},
		"/loop":          {BackingFile: "loop", BackingFormat: "qcow2"},
	} {
		must(t, os.WriteFile(dir+name, append(header.Bytes(), make([]byte, 512)...), 0o600))
	}

	for top, want := range map[Image][]string{
		{Path: "/link/relative", Format: "qcow2"}: {"qcow2 /link/relative", "qcow2 /link/../old", "raw /raw"},
		{Path: "/link/relative", Format: "raw"}:   {"raw /link/relative"}, // A guest can write any header to a raw image.
		{Path: "/old", Format: "qcow2"}:           {"qcow2 /old"},
		{Path: "/remote", Format: "qcow2"}:        {"qcow2 /remote"},
		{Path: "/loop", Format: "qcow2"}:          slices.Repeat([]string{"qcow2 /loop"}, storage.MaxChain),
	} {
		top.Path = dir + top.Path
		chain, err := WithTemplates(t.Context(), top)
		must(t, err)
		disk, got := etree.NewElement("disk"), []string(nil)
		SetSource(disk, Image{Path: dir + "/overlay", Format: "qcow2"}, chain...)
		for e := disk.SelectElement("backingStore"); e != nil && len(e.Child) > 0; e = e.SelectElement("backingStore") {
			file := e.SelectElement("source").SelectAttrValue("file", "")
			got = append(got, e.SelectElement("format").SelectAttrValue("type", "")+" "+strings.TrimPrefix(file, dir))
		}
		if !slices.Equal(got, want) || len(chain) != len(want) {
			t.Errorf("%+v: got %q from %d images, want %q", top, got, len(chain), want)
		}
	}
	if _, err := WithTemplates(t.Context(), Image{Path: dir + "/missing", Format: "qcow2"}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v for a missing backing image", err)
	}
}

// cacheOf returns the cache mode and the I/O mode that SetSource gives a disk.
func cacheOf(file Image, cache, io string) string {
	disk := etree.NewElement("disk")
	driver := disk.CreateElement("driver")
	driver.CreateAttr("cache", cache)
	driver.CreateAttr("io", io)
	SetSource(disk, file)
	return driver.SelectAttrValue("cache", "") + " " + driver.SelectAttrValue("io", "")
}

func TestRawImageOfOddSizeUsesThePageCache(t *testing.T) {
	odd, even := t.TempDir()+"/odd", t.TempDir()+"/even"
	must(t, errors.Join(os.WriteFile(odd, make([]byte, 4096+512), 0o600), os.WriteFile(even, make([]byte, 4096), 0o600)))
	t.Chdir(filepath.Dir(odd))
	for _, c := range []struct{ path, format, cache, io, want string }{
		{even, "raw", "writeback", "native", "none native"},
		{even, "raw", "writethrough", "threads", "directsync threads"},
		{odd, "raw", "none", "native", "writeback "},
		{odd, "raw", "unsafe", "io_uring", "writeback io_uring"},
		{odd, "raw", "directsync", "native", "writethrough "},
		{odd, "raw", "writethrough", "threads", "writethrough threads"},
		{odd, "qcow2", "none", "native", "none native"},
		{odd + ".missing", "raw", "none", "native", "none native"},
		{"odd", "raw", "none", "native", "none native"}, // Such a name is not that of a file.
	} {
		if got := cacheOf(Image{Path: c.path, Format: c.format}, c.cache, c.io); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestImageOfUnknownSizeUsesThePageCache(t *testing.T) {
	path := t.TempDir() + "/stalled"
	synctest.Test(t, func(t *testing.T) {
		_, _ = storageid.Call(context.Background(), path, func() (struct{}, error) { return <-t.Context().Done(), nil })
		if got := cacheOf(Image{Path: path, Format: "raw"}, "none", "threads"); got != "writeback threads" {
			t.Errorf("got %q, want writeback", got)
		}
	})
}
