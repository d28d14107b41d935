package image

import (
	"errors"
	"os"
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"
)

func TestGuestListsItsBackingImages(t *testing.T) {
	below := func(path, next string) string {
		return `<backingStore type="file"><format type="qcow2"/><source file="` + path + `"/>` + next + `</backingStore>`
	}
	disk := func(target, more string) string {
		return `<disk type="file"><source file="/` + target + `"/>` + more + `<target dev="` + target + `"/></disk>`
	}
	h := moveHost(t)
	startGuest(t, h, disk("vda", below("/a", below("/b", "<backingStore/>")))+disk("vdb", "")+
		disk("vdc", below("/c", "")+"<readonly/>")+disk("vdd", below("/d", "")))
	got, err := OfGuest(t.Context(), h, "mover")
	if want := []string{"/a", "/b", "/d"}; err != nil || !slices.Equal(got.Backing, want) {
		t.Errorf("got %q and %v, want %q", got.Backing, err, want)
	}

	for _, source := range []*libvirtxml.DomainDiskSource{nil, {}} {
		disks := []libvirtxml.DomainDisk{{
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/vda"}},
			Target: &libvirtxml.DomainDiskTarget{Dev: "vda"}, BackingStore: &libvirtxml.DomainDiskBackingStore{Source: source},
		}}
		if got := listedBacking(&libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{Disks: disks}}); got != nil {
			t.Errorf("got %q for the end of a chain, want nothing", got)
		}
	}
}

func TestSizeOfAnImage(t *testing.T) {
	file := t.TempDir() + "/file"
	must(t, os.WriteFile(file, slices.Repeat([]byte("data"), 4096), 0o600))
	for path, want := range map[string]struct {
		hasSize bool
		err     error
	}{file: {hasSize: true}, file + ".missing": {err: os.ErrNotExist}, "/dev/null": {}, "rbd://mon/pool/web1": {}} {
		if bytes, err := SizeOf(t.Context(), path); (bytes > 0) != want.hasSize || !errors.Is(err, want.err) {
			t.Errorf("%s: got %d bytes and %v, want %+v", path, bytes, err, want)
		}
		if bytes, _ := UsageOf(t.Context(), []string{path}); (bytes > 0) != want.hasSize {
			t.Errorf("%s: got a usage of %d bytes, want %+v", path, bytes, want)
		}
	}
}
