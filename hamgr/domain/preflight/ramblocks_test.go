package preflight

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestBlocksOfOtherSizes checks that a standby is refused if its firmware has another size, because the restore would
// fail.
func TestBlocksOfOtherSizes(t *testing.T) {
	here := parseBlocks(`              Block Name    PSize              Offset               Used              Total                HVA  RO
                  pc.ram    4 KiB  0x0000000000000000 0x0000000008000000 0x0000000008000000 0x00007f2b3be00000  rw
    /rom@etc/acpi/tables    4 KiB  0x0000000008080000 0x0000000000020000 0x0000000000200000 0x00007f2b4be00000  ro
                 pc.bios    4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000 0x00007f2b5be00000  ro
                            4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000 0x00007f2b5be00000  ro
`)
	if len(here) != 3 {
		t.Fatalf("got the blocks %+v, want three", here)
	}
	if got, want := here["pc.ram"].Address, uint64(0x7f2b3be00000); got != want {
		t.Errorf("got address %#x, want %#x", got, want)
	}
	if got := parseBlocks("pc.ram    4 KiB  0x00 0x1000 0x1000\n")["pc.ram"]; got != (RAMBlock{Size: 4096, MaxSize: 4096}) {
		t.Errorf("got %+v from the table of QEMU 7.2, want a block of 4096 bytes without an address", got)
	}

	for _, c := range []struct {
		name string
		size uint64
		fits bool
	}{
		{"pc.ram", 128 << 20, true}, {"pc.bios", 256 << 10, true}, {"pc.bios", 128 << 10, false}, {"pc.bios", 512 << 10, false},
		{"/rom@etc/acpi/tables", 64 << 10, true}, {"/rom@etc/acpi/tables", 4 << 20, false}, {"0000:00:03.0/virtio-net-pci.rom", 256 << 10, false},
	} {
		err := compareBlocks([]apiv1.Block{{Name: c.name, Size: c.size}}, here)
		if fits := err == nil; fits != c.fits || !fits && !strings.Contains(err.Error(), c.name) {
			t.Errorf("%s of %d KiB: got %v, want fits = %v", c.name, c.size>>10, err, c.fits)
		}
	}
}
