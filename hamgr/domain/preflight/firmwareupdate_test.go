package preflight

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func TestAllowFirmwareUpdate(t *testing.T) {
	const (
		loader = `<os><loader type="pflash" readonly="yes">%s</loader></os>`
		rom    = `<devices><interface type="ethernet"><rom file="%s"/></interface></devices>`
	)

	for _, c := range []struct{ xml, path, want string }{
		{loader, "/usr/share/OVMF/OVMF_CODE_4M.fd", "size"},
		{`<os><loader type="rom">%s</loader></os>`, "/usr/share/seabios/bios.bin", "size"},
		{rom, "/usr/lib/ipxe/qemu/pxe-virtio.rom", "name"},
		{loader, "/srv/firmware/CODE.fd", "contents"},
		{loader, "/usr/share/../../srv/CODE.fd", "contents"},
		{rom, "/srv/firmware/nic.rom", "contents"},
		{`<os><loader type="pflash" readonly="no">%s</loader></os>`, "/usr/share/ovmf/OVMF.fd", "contents"},
		{`<os><kernel>%s</kernel></os>`, "/usr/lib/installer/linux", "contents"},
	} {
		d, err := guestxml.Parse(`<domain type="kvm"><name>g1</name>` + fmt.Sprintf(c.xml, c.path) + `</domain>`)
		if err != nil {
			t.Fatal(err)
		}
		f, got := allowFirmwareUpdate(d, File{Path: c.path, Size: 4096, Modified: 1, Sum: "abc"}), "name"
		switch {
		case f.Sum != "":
			got = "contents"
		case f.Size != 0:
			got = "size"
		}
		if got != c.want {
			t.Errorf("%s in %s: got a comparison by %s, want by %s", c.path, c.xml, got, c.want)
		}
	}
}
