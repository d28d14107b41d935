package image

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestVirtioVersion(t *testing.T) {
	g := Guest{Name: "g1", MemoryMiB: 128, Dir: "/guest"}
	text, err := g.XML()
	check.Must(t, err)
	for _, device := range []string{"net", "blk", "scsi"} {
		if want := "virtio-" + device + "-pci.disable-modern=on"; !strings.Contains(text, want) {
			t.Errorf("got %s, want %s by default", text, want)
		}
	}

	g.ModernVirtio = true
	text, err = g.XML()
	check.Must(t, err)
	if strings.Contains(text, "commandline") {
		t.Errorf("got %s, want no arguments for QEMU with virtio 1.0", text)
	}
}
