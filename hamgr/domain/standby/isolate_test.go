package standby

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func rehearsalOf(t *testing.T, text string) (string, error) {
	t.Helper()
	tree, err := rehearsalTree(t.Context(), nil, RehearsalSpec{Spec: Spec{XML: text}, Dir: "/r"}, "token")
	return tree.String(), err
}

func withArguments(args ...string) string {
	return `<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0"><arg value="` +
		strings.Join(args, `"/><arg value="`) + `"/></commandline>`
}

func TestRehearsalRefusesWhatIsNotKnown(t *testing.T) {
	for name, c := range map[string]struct{ xml, want string }{
		"two dashes":        {withArguments("--netdev", "user,id=a"), "--netdev"},
		"a device":          {withArguments("-global", "a.b=c", "-device", "vfio-pci,host=01:00.0"), "-device"},
		"a monitor":         {withArguments("-no-hpet", "-qmp", "unix:/own,server"), "-qmp"},
		"a bare disk image": {withArguments("global"), "argument global"},
		"another stream":    {withArguments("-incoming", "file:/own"), "-incoming"},
		"a new device":      {`<devices><future/></devices>`, "<future>"},
		"a card reader":     {`<devices><smartcard mode="host"/></devices>`, "smartcard"},
		"an NVDIMM":         {`<devices><memory model="nvdimm"/></devices>`, "nvdimm"},
		"writable firmware": {`<os><loader type="pflash" readonly="no">/own</loader></os>`, "its own image"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := rehearsalOf(t, "<domain><name>g1</name>"+c.xml+"</domain>")
			if !errors.Is(err, ErrNotIsolated) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want ErrNotIsolated with %q", err, c.want)
			}
		})
	}
}

// Everything that belongs to the guest is called "own" here.
func TestRehearsalDisconnects(t *testing.T) {
	for name, c := range map[string]struct{ xml, want string }{
		"random numbers from a server": {`<devices><rng model="virtio"><backend model="egd" type="tcp">` +
			`<source mode="connect" host="own" service="1"/></backend></rng></devices>`, "/dev/urandom"},
		"RDP":   {`<devices><graphics type="rdp" listen="own"/></devices>`, "<devices/>"},
		"audio": {`<devices><audio id="2" type="file" path="/own"/></devices>`, `<audio id="2" type="none"/>`},
		"a new setting of an interface": {`<devices><interface type="bridge"><uplink>own</uplink>` +
			`<model type="virtio"/></interface></devices>`, "virtio"},
		"varstore": {`<os><varstore template="/t.json" path="/own"/></os>`, `path="/r/variables.json"`},
		"hwuuid": {`<hwuuid>abc</hwuuid><sysinfo type="smbios">` +
			`<system><entry name="uuid">abc</entry></system></sysinfo>`,
			`<entry name="uuid">abc<`},
		"harmless arguments": {withArguments("--cpu", "-netdev", "-no-hpet", "-bios", "/b.bin"), `"-incoming"`},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := rehearsalOf(t, "<domain><name>g1</name>"+c.xml+"</domain>")
			if err != nil || strings.Contains(got, "own") || !strings.Contains(got, c.want) {
				t.Errorf("got %s and error %v, want %s and nothing of the guest's own", got, err, c.want)
			}
		})
	}
}

func TestRehearsalOfTunedGuest(t *testing.T) {
	text, err := os.ReadFile("../guestxml/testdata/virt-install.xml")
	must(t, err)
	tuned, _, err := guestxml.TunedXML(string(text), func(string) bool { return true })
	must(t, err)
	if _, err := rehearsalOf(t, tuned); err != nil {
		t.Errorf("got %v, want a rehearsal of a guest from virt-install", err)
	}
}
