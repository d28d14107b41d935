package standby

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

// Everything that belongs to the guest is called "own" here.
const guestInBackup = `<domain type="kvm"><name>web1</name><uuid>own</uuid><hwuuid>own</hwuuid><title>own</title>
<metadata><standby xmlns="urn:hamgr:standby:1" token="own" state="active"><original>
<memoryBacking><hugepages><page size="own"/></hugepages></memoryBacking></original></standby></metadata>
<vcpu cpuset="own">2</vcpu><cputune><vcpupin cpuset="own"/></cputune><numatune><memory nodeset="own"/></numatune>
<sysinfo type="smbios"><system><entry name="uuid">own</entry><entry name="serial">own</entry><entry name="product">P</entry></system>
<chassis><entry name="serial">own</entry></chassis></sysinfo>
<os><varstore template="/t.json" path="/own"/></os><devices>
<disk type="file"><source file="/restored"/><target dev="vda"/></disk>
<disk type="file"><source file="/own"/><target dev="vdb"/><shareable/></disk>
<disk type="file" device="cdrom"><source file="/install.iso"/><target dev="sda"/></disk>
<disk type="block" device="cdrom"><source dev="/own"/><target dev="sdb"/></disk>
<disk type="file" device="cdrom"><source file="/dev/own"/><target dev="sdc"/></disk>
<disk type="block" device="cdrom"><target dev="sdd"/></disk>
<disk type="vhostuser"><source type="unix" path="/own"/><target dev="vdc"/></disk>
<interface type="bridge"><mac address="own"/></interface>
<memory model="dimm"><source><nodemask>own</nodemask><pagesize>own</pagesize></source></memory>
<serial type="file"><source path="/own"/><log file="/own"/></serial><serial type="spiceport"/>
<console type="file"><source path="/own"/></console><parallel type="file"><source path="/own"/></parallel>
<graphics type="vnc" port="own"/><hostdev type="usb"><alias name="own"/></hostdev><vsock><cid address="own"/></vsock>
<tpm><backend type="emulator"><source type="dir" path="/own"/></backend></tpm>
</devices></domain>`

func TestRestoredCopySharesNothing(t *testing.T) {
	from := definition.FromBackup{Name: "web1", UUID: "own", XML: guestInBackup, Targets: []string{"vda"}, Autostart: new(true)}
	to, removed, err := RestoredCopy(from, "a<b")
	must(t, err)
	if to.Name != "a<b" || to.UUID == from.UUID || *to.Autostart || !slices.Equal(to.Targets, from.Targets) {
		t.Errorf("got %+v, want another name and UUID, the same disks and no autostart", to)
	}
	if strings.Contains(to.XML, "own") || strings.Contains(to.XML, "<interface") || strings.Contains(to.XML, `"vdb"`) {
		t.Errorf("got %s, want nothing of the guest's own", to.XML)
	}
	for _, want := range []string{
		"<name>a&lt;b</name>", "<uuid>" + to.UUID, "restored copy of web1", `"product"`, "/restored", "/install.iso", `"sdb"`,
		`<serial type="pty"`, `<serial type="spiceport"`, `<console type="pty"`, `<parallel type="null"`, "<tpm>",
	} {
		if !strings.Contains(to.XML, want) {
			t.Errorf("want %s in %s", want, to.XML)
		}
	}
	if want := []string{"vdb (/own)", "sdb (/own)", "sdc (/dev/own)", "vdc (vhostuser)", "hostdev"}; !slices.Equal(removed, want) {
		t.Errorf("got the removed devices %q, want %q", removed, want)
	}

	from.XML = "<domain>" + withArguments("-netdev", "user,id=a") + "</domain>"
	if _, _, err := RestoredCopy(from, "b"); !errors.Is(err, ErrNotIsolated) {
		t.Errorf("got %v with QEMU's own networking, want ErrNotIsolated", err)
	}
	from.XML = "<domain"
	if _, _, err := RestoredCopy(from, "b"); err == nil {
		t.Error("got no error for a damaged definition")
	}
}

func TestDisplayOfARestoredCopyIsNoMoreOpen(t *testing.T) {
	const socket, none = `<listen type="socket"/>`, `<listen type="none"/>`
	for _, c := range [][2]string{
		{`<graphics type="vnc" port="5901" passwd="p"/>`, `<graphics type="vnc" passwd="p">` + socket},
		{`<graphics type="vnc"><listen type="socket" socket="/own"/></graphics>`, `<graphics type="vnc">` + socket},
		{`<graphics type="spice" defaultMode="secure"><channel mode="secure"/></graphics>`, `<graphics type="spice">` + socket},
		{`<graphics type="spice">` + none + `</graphics>`, `<graphics type="spice">` + none},
		{`<graphics type="egl-headless"/>`, `<graphics type="egl-headless"/>`},
	} {
		to, _, err := RestoredCopy(definition.FromBackup{XML: "<domain><devices>" + c[0] + "</devices></domain>"}, "b")
		if err != nil || !strings.Contains(to.XML, c[1]) {
			t.Errorf("got %s and %v, want %s", to.XML, err, c[1])
		}
	}
}
