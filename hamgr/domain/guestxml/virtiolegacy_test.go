package guestxml

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func debianWith(devices string) string {
	head, _, _ := strings.Cut(ofSystem(debian), "<devices>")
	return head + "<devices>" + devices + "</devices></domain>"
}

func diskOn(bus int) string {
	return fmt.Sprintf(`<disk type="file"><source file="/old"/><target dev="vd%c" bus="virtio"/>%s</disk>`,
		'a'+bus, atPCI(bus, 0, 0))
}

func cardWith(model, content string) string {
	return `<interface type="bridge"><model type="` + model + `"/>` + content + `</interface>`
}

// tunedTree tunes a definition, and checks that a second tuning finds nothing.
func tunedTree(t *testing.T, text string) Tree {
	t.Helper()
	tuned, _, err := TunedXML(text, all)
	must(t, err)
	if _, again, _ := TunedXML(tuned, all); len(again) > 0 {
		t.Errorf("got the changes %q from a second tuning, want none", whats(again))
	}
	tree, err := ReadTree(tuned)
	must(t, err)
	return tree
}

func wantUndone(t *testing.T, tuned, original string) {
	t.Helper()
	back, undone, kept, err := UntunedXML(tuned)
	must(t, err)
	if len(kept) > 0 || canonical(t, back) != canonical(t, original) || (len(undone) == 0) != (back == tuned) {
		t.Errorf("the undo reverted %q, kept %q and returned %s, want %s", whats(undone), kept, back, original)
	}
}

func TestLegacyVirtioDevices(t *testing.T) {
	var many string
	for bus := 1; bus <= 12; bus++ {
		many += diskOn(bus)
	}
	const full, bridge = "I/O ports", `<controller type="pci" index="20" model="pcie-to-pci-bridge">`
	late := atPCI(19, 0, 0)
	for name, c := range map[string]struct {
		devices, from, to string
		converted         int
		kept              string // a part of the first device that is kept, or of its reason
	}{
		"every kind": {converted: 7, devices: diskOn(1) + cardWith("virtio", "") + `<filesystem/>
			<controller type="scsi" model="virtio-scsi"/><controller type="virtio-serial"/><rng model="virtio"/>
			<memballoon model="virtio" autodeflate="on"/>`},
		"no legacy form":   {devices: `<input bus="virtio"/><filesystem><driver type="virtiofs"/></filesystem>`},
		"a removed device": {devices: `<memballoon model="virtio"/>`},
		"the user's alias": {devices: cardWith("virtio", `<alias name="ua-lan"/>`), converted: 1},
		"transitional":     {devices: cardWith(transitional, ""), converted: 1},
		"non-transitional": {devices: cardWith(nonTransitional, `<mac address="m"/>`), kept: "interface m"},
		"packed":           {cardWith("virtio", `<driver packed="on"/>`) + diskOn(1), "", "", 1, "packed"},
		"not packed":       {devices: cardWith("virtio", `<driver packed="off"/>`), converted: 1},
		"teaming":          {devices: cardWith("virtio", `<teaming type="persistent"/>`), kept: "teaming"},
		"vDPA":             {cardWith("virtio", `<source dev="/x"/>`), "bridge", "vdpa", 0, "vdpa backend"},
		"ARM":              {diskOn(1), "x86_64", "aarch64", 0, "x86"},
		"32 bits":          {diskOn(1), "x86_64", "i686", 1, ""},
		"the user's override": {diskOn(1), "<os>",
			`<override xmlns="` + qemuSpace + `"><device alias="ua-x"/></override><os>`, 0, "overrides"},
		"the user's variable": {diskOn(1), "<os>",
			`<commandline xmlns="` + qemuSpace + `"><env name="X"/></commandline><os>`, 0, "arguments"},
		"transitional balloon": {devices: `<memballoon model="virtio-transitional"><stats period="5"/></memballoon>`,
			kept: "statistics"},
		"Windows with wrong metadata": {diskOn(1), "<os>", "<features><hyperv/></features><os>", 0, ""},

		"BIOS":            {devices: many, converted: 11, kept: "disk vdm"},
		"UEFI":            {many, "<os>", `<os firmware="efi">`, 6, full},
		"a loader":        {many, "<os>", "<os><loader>/x</loader>", 6, full},
		"the root bus":    {devices: diskOn(0) + many + diskOn(0) + soundAt(0, 27, 0), converted: 13, kept: full},
		"a shared port":   {devices: many + diskOn(1), converted: 12, kept: full},
		"an e1000e":       {devices: many + cardWith("e1000e", late), converted: 10, kept: full},
		"existing ports":  {devices: many + cardWith(transitional, late), converted: 11, kept: "disk vdl"},
		"an empty bridge": {devices: many + bridge + late + "</controller>", converted: 10, kept: full},
		"USB 3": {converted: 11, kept: full,
			devices: many + `<controller type="usb" model="qemu-xhci">` + late + "</controller>"},
	} {
		t.Run(name, func(t *testing.T) {
			original := strings.Replace(debianWith(c.devices), c.from, c.to, 1)
			tuned := tunedTree(t, original)
			d, err := tuned.Domain()
			must(t, err)
			if got := slices.Compact(LegacyAliases(d)); len(got) != c.converted {
				t.Errorf("got the legacy devices %q, want %d", got, c.converted)
			}
			if got := strings.Contains(tuned.String(), legacyVirtio); got != (c.converted > 0) {
				t.Errorf("got recorded = %v for %d legacy devices", got, c.converted)
			}
			kept := KeptModern(d)
			if (len(kept) == 0) != (c.kept == "") || !strings.Contains(fmt.Sprint(cmp.Or(kept...)), c.kept) {
				t.Errorf("got the kept devices %q, want %q", kept, c.kept)
			}
			wantUndone(t, tuned.String(), original)
		})
	}
}

func TestLegacyVirtioNeedsAKnownDriver(t *testing.T) {
	for id, want := range map[string]int{
		"http://ubuntu.com/ubuntu/24.04": 2, "http://redhat.com/rhel/9.4": 2, "http://redhat.com/rhel/10.0": 0,
		"http://libosinfo.org/linux/2022": 0, "http://freebsd.org/freebsd/14.0": 0, "http://microsoft.com/win/11": 0,
	} {
		if got := tunedTree(t, ofSystem(id)).legacyAliases(); len(got) != want {
			t.Errorf("%s: got the legacy devices %q, want %d", id, got, want)
		}
		assumed, err := AssumeLegacyDriver(ofSystem(id))
		must(t, err)
		tuned := tunedTree(t, assumed)
		if got := tuned.legacyAliases(); len(got) != 2 {
			t.Errorf("%s: got the legacy devices %q with an assumed driver, want 2", id, got)
		}
		wantUndone(t, tuned.String(), ofSystem(id))
	}
}

func TestLegacyVirtioAfterEarlierTuning(t *testing.T) {
	original := debianWith(diskOn(1) + `<controller type="scsi" model="virtio-scsi"/>`)
	for arg, want := range map[string]int{"virtio-blk-pci.num-queues=1": 2, "virtio-blk-pci.disable-modern=on": 1} {
		earlier, err := ReadTree(original)
		must(t, err)
		earlier.addArguments("-global", arg)
		earlier.recordChanges(apiv1.Change{What: legacyVirtio, Is: Text(earlier.SelectElement("commandline"))})
		tuned := tunedTree(t, earlier.String())
		if got := tuned.legacyAliases(); len(got) != want {
			t.Errorf("%s: got the overrides %q, want %d", arg, got, want)
		}
		wantUndone(t, tuned.String(), original)
	}
}

func TestUndoOfLegacyVirtioAfterChanges(t *testing.T) {
	original := debianWith(diskOn(1))
	t.Run("a failover has moved the disk", func(t *testing.T) {
		move := strings.NewReplacer("/old", "/new").Replace
		wantUndone(t, move(tunedTree(t, original).String()), move(original))
	})
	t.Run("a disk was replaced and tuned", func(t *testing.T) {
		tuned := tunedTree(t, original)
		replaceElement(tuned.Devices("disk")[0], parseElement(diskOn(2)))
		tuned = tunedTree(t, tuned.String())
		if got := aliasOf(tuned.Devices("disk")[0]); got != "ua-hamgr-2" {
			t.Errorf("got the alias %q, want a new one", got)
		}
		wantUndone(t, tuned.String(), debianWith(diskOn(2)))
	})
	t.Run("an older release has discarded the record", func(t *testing.T) {
		tuned := tunedTree(t, original)
		tuned.SetOwn(tunedSpace, nil)
		wantUndone(t, tuned.String(), original)
	})
	t.Run("an older release has rewritten the record without its codes", func(t *testing.T) {
		original := debianWith(`<controller type="virtio-serial"/>` + cardWith("virtio", `<alias name="ua-lan"/>`))
		tuned := tunedTree(t, original)
		for _, code := range tuned.FindElements("metadata/tuned/change/code") {
			code.Remove()
		}
		wantUndone(t, tuned.String(), original)
	})
	t.Run("the override is gone", func(t *testing.T) {
		tuned := tunedTree(t, original)
		tuned.RemoveOverride("ua-hamgr-1")
		wantUndone(t, tuned.String(), original)
	})
	t.Run("the user has edited an override", func(t *testing.T) {
		tuned := tunedTree(t, debianWith(diskOn(1)+diskOn(2)))
		tuned.FindElement("override/device/frontend").CreateElement("property")
		back, _, kept, err := UntunedXML(tuned.String())
		if err != nil || len(kept) != 1 || strings.Count(back, aliasPrefix) != 2 {
			t.Errorf("the undo kept %q (%v), want only the edited override and its alias in %s", kept, err, back)
		}
	})
}

// A restore must accept the backup of a tuned guest, but no override that does more.
func TestLegacyVirtioNeedsNoHostAccess(t *testing.T) {
	tuned := tunedTree(t, debianWith(cardWith(transitional, ""))).String()
	for property, want := range map[string]int{
		`name="driver" type="string" value="virtio-net-pci"`:                  0,
		`name="driver" type="string" value="vfio-pci"`:                        1,
		`name="romfile" type="string" value="virtio-net-pci"`:                 1,
		`x:name="driver" name="romfile" type="string" value="virtio-net-pci"`: 1,
	} {
		tree, err := ReadTree(strings.ReplaceAll(tuned, `name="driver" type="string" value="virtio-net-pci"`, property))
		must(t, err)
		if got := tree.HostAccess(); len(got) != want {
			t.Errorf("%s: got the accesses %q, want %d", property, got, want)
		}
	}
}

// QEMU refuses a property with the wrong type, and libvirt ignores an element in the wrong namespace.
func TestTextOfAnOverride(t *testing.T) {
	const properties = `<property name="disable-legacy" type="string" value="off"/>` +
		`<property name="disable-modern" type="bool" value="true"/></frontend></device>`
	const want = `<device alias="ua-hamgr-1"><frontend>` + properties + `<device alias="ua-hamgr-2"><frontend>` +
		`<property name="driver" type="string" value="virtio-net-pci"/>` + properties
	original := debianWith(diskOn(1) + cardWith(transitional, `<alias name="net0"/>`))
	if got := Text(tunedTree(t, original).SelectElement("override")); got !=
		`<override xmlns="`+qemuSpace+`">`+want+"</override>" {
		t.Errorf("got %s, want an override with %s", got, want)
	}

	prefixed := tunedTree(t, strings.Replace(original, "<os>", `<qemu:override xmlns:qemu="`+qemuSpace+`"/><os>`, 1))
	if got := prefixed.FindElements("qemu:override/qemu:device/qemu:frontend/qemu:property"); len(got) != 5 {
		t.Errorf("got %s, want 5 properties with libvirt's prefix", prefixed)
	}
}

func TestEveryChangeHasItsCode(t *testing.T) {
	var ports string
	for index := 1; index <= 2; index++ {
		ports += fmt.Sprintf(`<controller type="pci" index="%d" model="pcie-root-port"/>`, index)
	}
	tuned, made, err := TunedXML(debianWith(ports+`<controller type="virtio-serial"/><vsock model="virtio"/>
		<video><model type="virtio"/></video><memballoon model="virtio"/>
		<rng model="virtio"><backend model="random">/dev/urandom</backend></rng>`), all)
	must(t, err)
	_, undone, _, err := UntunedXML(tuned)
	must(t, err)
	slices.Reverse(undone)

	want := []string{
		apiv1.ChangeSerialPorts, apiv1.ChangeVideo, apiv1.ChangeBalloon, apiv1.ChangeRNG, apiv1.ChangeVSock,
		apiv1.ChangeLegacyVirtio, apiv1.ChangeQueues, apiv1.ChangeRootPorts,
	}
	for _, got := range [][]apiv1.Change{made, undone} {
		if !slices.EqualFunc(got, want, func(c apiv1.Change, code string) bool { return c.Code == code }) {
			t.Errorf("got %+v, want the codes %q", got, want)
		}
	}
}

func TestQueuesOfKeptDevices(t *testing.T) {
	const twoCPUs = "<vcpu>2</vcpu>"
	for name, c := range map[string]struct{ head, devices, want string }{
		"a kept balloon": {"", `<memballoon model="virtio" autodeflate="on"/>`,
			"-global virtio-balloon-pci.ioeventfd=off"},
		"a removed balloon": {"", `<memballoon model="virtio"/>`, ""},
		"no balloon":        {"", `<memballoon model="none" autodeflate="on"/>`, ""},
		"a kept RNG":        {"", `<rng model="virtio"/>`, "-global virtio-rng-pci.ioeventfd=off"},
		"one vCPU":          {"<vcpu>1</vcpu>", costDisk, ""},
		"two vCPUs":         {twoCPUs, costDisk, "-global virtio-blk-pci.num-queues=1"},
		"no disk":           {twoCPUs, cardWith("virtio", ""), ""},
		"chosen queues":     {twoCPUs, `<disk><driver queues="2"/><target bus="virtio"/></disk>`, ""},
		"another argument":  {twoCPUs + costArgument("a.b=on"), costDisk, "-global a.b=on"},
	} {
		tuned := tunedTree(t, asTree(costDomain(t, "kvm", c.head, c.devices)).String())
		if got := strings.Join(tuned.arguments(), " "); got != c.want {
			t.Errorf("%s: got the arguments %q, want %q", name, got, c.want)
		}
	}
}
