package preflight

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

// libvirt's test driver has no QEMU, so it fails every monitor command.
func TestRAMBlocksDoNotPassWithoutAnAnswer(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()

	err = CheckRAMBlocks(t.Context(), h, "test", []apiv1.Block{{Name: "pc.bios", Size: 4096}})
	if !virt.HasCode(err, libvirt.ERR_NO_SUPPORT) {
		t.Errorf("got %v, want libvirt's error", err)
	}
}

func TestRAMBlocksGoUncheckedOnlyIfQEMUCannotListThem(t *testing.T) {
	for name, c := range map[string]struct {
		table   string
		failure error
		want    string // a part of the error
	}{
		"the same size":      {table: "pc.bios 4 KiB 0x00 0x1000 0x1000\n"},
		"another size":       {table: "pc.bios 4 KiB 0x00 0x2000 0x2000\n", want: "8 KiB for pc.bios"},
		"an unknown format":  {table: "pc.bios: 8 KiB\n"},
		"an unknown command": {failure: &qmptest.Error{Class: "CommandNotFound"}},
		"a refusal":          {failure: errors.New("out of memory"), want: "out of memory"},
		"no answer":          {failure: qmptest.ErrHangup, want: "list QEMU's RAM blocks"},
	} {
		t.Run(name, func(t *testing.T) {
			monitor := qmptest.NewMonitor(func(string, json.RawMessage, []*os.File) (any, error) {
				return map[string]string{"human-readable-text": c.table}, c.failure
			})
			err := checkRAMBlocks(t.Context(), qmp.New(monitor), []apiv1.Block{{Name: "pc.bios", Size: 4096}})
			if (err != nil) != (c.want != "") {
				t.Fatalf("got the error %v, want %q", err, c.want)
			}
			if got := fmt.Sprint(err); !strings.Contains(got, c.want) {
				t.Errorf("got the error %q, want %q in it", got, c.want)
			}
		})
	}
}

func TestMigrationIsRefusedOnlyForABlockOfAnotherSize(t *testing.T) {
	const rom = "0000:00:03.0/virtio-net-pci.rom"
	guest := []apiv1.Block{{Name: "only-there", Size: 4096}, {Name: rom, Size: 256 << 10}}
	for size, refused := range map[uint64]bool{256 << 10: false, 512 << 10: true} {
		err := compareCommonBlocks(guest, map[string]RAMBlock{rom: {Size: size, MaxSize: size}})
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "512 KiB for "+rom) {
			t.Errorf("got %v for a ROM of %d bytes, want a refusal: %t", err, size, refused)
		}
	}
}
