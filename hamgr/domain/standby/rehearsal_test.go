package standby

import (
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

const wellConnected = `<domain type="kvm"><name>web1</name><uuid>11111111-2222-3333-4444-555555555555</uuid><memory>1024</memory>
<os><type>hvm</type><nvram>/own/VARS.fd</nvram></os><devices>
<disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="/own/disk"/><target dev="vda"/></disk>
<interface type="bridge"><mac address="52:54:00:00:00:01"/><source bridge="own"/><target dev="own0"/><virtualport type="openvswitch"/><model type="virtio"/></interface>
<serial type="file"><source path="/own/console"/><log file="/own/log"/></serial>
<serial type="tcp"><source mode="connect" host="own" service="23"/><protocol type="raw"/></serial>
<channel type="unix"><source mode="bind" path="/own/agent"/><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
<graphics type="vnc" port="5901" listen="own"><listen type="address" address="own"/></graphics>
<filesystem type="mount"><source dir="/own"/><target dir="data"/></filesystem>
<hostdev mode="subsystem" type="usb"><alias name="own"/></hostdev>
<vsock model="virtio"><cid auto="no" address="5901"/></vsock>
</devices><future>kept</future></domain>`

// TestRehearsalSharesNothing checks that a rehearsal uses none of the guest's resources. Their names all contain
// "own".
func TestRehearsalSharesNothing(t *testing.T) {
	for _, boot := range []bool{false, true} {
		spec := RehearsalSpec{Spec: Spec{XML: wellConnected, Disks: map[string]image.Image{"vda": {Path: "/r/vda", Format: "qcow2"}}}, Boot: boot, Socket: "/r/nbd", Dir: "/r"}
		tree, err := rehearsalTree(t.Context(), nil, spec, "token")
		if err != nil {
			t.Fatal(err)
		}
		text := strings.NewReplacer("[hamgr test of web1, do not use]", "", ` guest="web1"`, "").Replace(tree.String())
		for _, word := range []string{"own", "web1", "11111111", "5901", "openvswitch"} {
			if strings.Contains(text, word) {
				t.Errorf("want no %q in %s", word, text)
			}
		}
		for _, word := range []string{"52:54:00:00:00:01", "guest_agent", "<future>kept", `socket="/r/nbd"`, `rehearsal="true"`} {
			if !strings.Contains(text, word) {
				t.Errorf("want %q in %s", word, text)
			}
		}
		spec.XML = strings.Replace(wellConnected, "</domain>", `<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0"><arg value="-netdev"/></commandline></domain>`, 1)
		if _, err := rehearsalTree(t.Context(), nil, spec, "token"); !errors.Is(err, ErrNotIsolated) {
			t.Errorf("got %v with QEMU's own networking, want ErrNotIsolated", err)
		}
	}
}
