package diskusage

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestImages(t *testing.T) {
	var d libvirtxml.Domain
	check.Must(t, d.Unmarshal(`<domain><devices>
		<disk type="file"><source file="/top"/><backingStore type="file"><source file="/base"/></backingStore></disk>
		<disk type="block"><source dev="/dev/lv"/><readonly/></disk>
		<disk type="network"><source protocol="rbd" name="a/b"/></disk>
		<disk type="file" device="cdrom"><source file="/cd"/></disk>
		<disk type="file" device="floppy"><source file="/floppy"/></disk></devices></domain>`))
	if got, want := Images(&d), []string{"/top", "/base", "/dev/lv"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestImagesOfAnUnknownGuest(t *testing.T) {
	libvirt, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer libvirt.Close()
	h := host{new(node.Node)}
	h.Libvirt = libvirt

	namesake := core.Protection{Order: core.Order{Domain: "test", UUID: "other"}}
	if got, err := h.guestImages(t.Context(), namesake); got != nil || err != nil {
		t.Errorf("another UUID: got %q and %v, want nothing", got, err)
	}
	if got, err := h.guestImages(t.Context(), core.Protection{Order: core.Order{Domain: "undefined"}}); err == nil {
		t.Errorf("no definition: got %q, want an error", got)
	}
}
