package definition

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// domainWithDisks returns a definition with a disk for each TARGET=PATH.
func domainWithDisks(elements, disks string) string {
	text := "<domain><name>g1</name><uuid>u</uuid>" + elements + "<devices>"
	for disk := range strings.FieldsSeq(disks) {
		target, path, _ := strings.Cut(disk, "=")
		text += fmt.Sprintf(`<disk type="file"><driver type="raw"/><source file=%q/><target dev=%q/></disk>`,
			path, target)
	}
	return text + "</devices></domain>"
}

func TestInstallNext(t *testing.T) {
	const uuid = "6e657874-0000-4000-8000-000000000001"
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own, h.Log = t.TempDir(), slog.New(slog.DiscardHandler)
	complete := strings.NewReplacer("<domain><name>g1</name><uuid>u",
		"<domain type='test'><name>next</name><uuid>"+uuid,
		"<devices>", "<os><type>hvm</type></os><devices>", `<source file="/overlay"/>`,
		`<source file="/overlay"/><backingStore type="file"><format type="raw"/><source file="/base"/></backingStore>`)
	xml := func(memory, disks string) string {
		return complete.Replace(domainWithDisks("<memory>"+memory+"</memory>", disks))
	}

	check.Must(t, h.Define(t.Context(), xml("1024", "vda=/overlay")))
	hello := wire.Hello{
		Domain: "next", UUID: uuid, DomainXML: xml("1024", "vda=/a"), Disks: []wire.Disk{{Target: "vda"}},
	}
	if hello.NextXML = xml("invalid", "vda=/a"); InstallNext(t.Context(), h, hello) == nil {
		t.Error("got no error for a definition that libvirt rejects")
	}

	h.Images.Shared = []string{"/missing", "/dev/null"}
	hello.NextXML = xml("2048", "vda=/a vdb=/missing vdc=/dev/null vdd=/dev/null/unreadable")
	check.Must(t, InstallNext(t.Context(), h, hello))

	got, err := h.PersistentDefinition(t.Context(), "next")
	check.Must(t, err)
	for _, want := range []string{
		">2048<", "'/overlay'/>", "'/base'/>", "'/missing' startupPolicy='optional'", "'/dev/null'/>", "/unreadable'/>",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s in it", got, want)
		}
	}
	if removable, _ := IsRecorded(h, uuid); !removable {
		t.Error("got an unrecorded definition, want a removable one")
	}
}

// A disk was added with --config on the previous host. Here its path leads to somebody else's data, or may do so later.
func TestPendingDiskIsNotAnotherGuestsImage(t *testing.T) {
	const uuid = "6e657874-0000-4000-8000-000000000002"
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own, h.Log = t.TempDir(), slog.New(slog.DiscardHandler)
	data := filepath.Join(t.TempDir(), "data.raw")
	check.Must(t, os.WriteFile(data, []byte("a database"), 0o600))
	xml := func(memory, disks, devices string) string {
		return strings.NewReplacer("<domain><name>g1</name><uuid>u",
			"<domain type='test'><name>pending</name><uuid>"+uuid,
			"</devices>", devices+"</devices>",
		).Replace(domainWithDisks("<memory>"+memory+"</memory><os><type>hvm</type></os>", disks))
	}
	check.Must(t, h.Define(t.Context(), xml("1024", "vda=/replica", "")))

	err = InstallNext(t.Context(), h, wire.Hello{
		Domain: "pending", UUID: uuid, Disks: []wire.Disk{{Target: "vda"}}, DomainXML: xml("1024", "vda=/a", ""),
		NextXML: xml("2048", "vda=/a vdb="+data+" vdc=/not-yet", `
<disk type="block"><source dev="/dev/null"/><target dev="vdd"/></disk>
<disk type="volume"><source pool="default-pool" volume="data"/><target dev="vde"/></disk>
<disk type="file"><source file="/dev/zero"/><target dev="vdf"/><readonly/></disk>
<disk type="network"><source protocol="rbd" name="pool/image"/><target dev="vdg"/></disk>`),
	})
	got, readErr := h.PersistentDefinition(t.Context(), "pending")
	check.Must(t, readErr)
	for _, source := range []string{data, "/not-yet", "/dev/null", "default-pool"} {
		if strings.Contains(got, source) || err == nil || !strings.Contains(err.Error(), source) {
			t.Errorf("got %s and the error %v, want %s left out and named", got, err, source)
		}
	}
	for _, want := range []string{">2048<", "/replica", "/dev/zero", "pool/image"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s in it", got, want)
		}
	}
}
