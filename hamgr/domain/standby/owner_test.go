package standby

import (
	"maps"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const withOutputFiles = `<domain><name>g1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><title>Shop</title><os/><devices>` +
	`<serial type="file"><source path="/srv/serial.log"/></serial>` +
	`<console type="file"><source path="/srv/serial.log"/></console>` +
	`<serial type="pty"><log file="/srv/pty.log" append="off"/></serial>` +
	`<channel type="file"><source path="/srv/channel.log" append="on"/></channel>` +
	`<audio id="1" type="file" path="/srv/sound.wav"/><audio id="2" type="spice"/></devices></domain>`

// copiesOf returns the definition of each kind of copy that hamgr starts of a guest.
func copiesOf(t *testing.T, xml string) map[string]guestxml.Tree {
	copies, ctx := map[string]guestxml.Tree{}, t.Context()
	add := func(kind string) func(any, string, error) {
		return func(_ any, text string, err error) {
			must(t, err)
			copies[kind], err = guestxml.ReadTree(text)
			must(t, err)
		}
	}
	add("standby")(render(standbyTree(ctx, Spec{XML: xml}, "token")))
	add("destination")(render(standbyTree(ctx, Spec{XML: xml, Moves: true}, "token")))
	add("trial")(render(standbyTree(ctx, Spec{XML: xml, trial: true}, "token")))
	add("trial boot")(bootTrial(ctx, nil, Spec{XML: xml}, "token"))
	add("trial of tuning")(tuneTrial(xml, "/empty.raw", "token"))
	add("trial of a rollback")(render(restoreTrialTree(xml, nil)))
	add("rehearsal")(render(rehearsalTree(ctx, nil, RehearsalSpec{Spec: Spec{XML: xml}}, "token")))
	return copies
}

func TestNoCopyEmptiesTheOwnersFiles(t *testing.T) {
	for kind, tree := range copiesOf(t, withOutputFiles) {
		for _, e := range tree.FindElements("devices//*") {
			path := e.SelectAttrValue("path", "") + e.SelectAttrValue("file", "")
			if path != "" && e.SelectAttrValue("append", "") != "on" {
				t.Errorf("a %s empties %s", kind, path)
			}
		}
	}
}

func TestOwnersSettingsReturnAfterTwoMoves(t *testing.T) {
	moved, err := standbyTree(t.Context(), Spec{XML: copiesOf(t, withOutputFiles)["standby"].String()}, "second")
	must(t, err)
	if moved.FindElement("devices/audio[@id='1'][@type='none']") == nil {
		t.Errorf("the standby records sound: %s", moved)
	}
	if got, err := virt.UserXML(moved.String()); err != nil || got != withOutputFiles {
		t.Errorf("got %s (%v), want %s", got, err, withOutputFiles)
	}
}

func TestEachCopySaysWhoseItIs(t *testing.T) {
	for kind, tree := range copiesOf(t, withOutputFiles) {
		want := "[hamgr test of g1, do not use]"
		if kind == "standby" || kind == "destination" {
			want = "[hamgr replica of g1, do not use] Shop"
		}
		if got := tree.SelectElement("title").NotNil().Text(); got != want {
			t.Errorf("a %s has the title %q, want %q", kind, got, want)
		}
		if !strings.Contains(tree.String(), `state="waiting"`) {
			t.Errorf("a hook cannot recognize a %s", kind)
		}
	}
}

func TestTapsKeepTheirNamesIfThoseAreFree(t *testing.T) {
	nic := func(name string) string {
		return "<interface type='bridge'><source bridge='br0'/><target dev='" + name + "'/></interface>"
	}
	const uuid = "<uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>"
	const unnamed = "<interface type='bridge'><source bridge='br0'/></interface>"
	guest := testDomain("router", uuid, nic("lo")+nic("taken-by-other")+nic("router-wan")+unnamed)
	h := testHost(t)
	for name, xml := range map[string]string{"router": guest, "other": testDomain("other", "", unnamed+nic("taken-by-other"))} {
		must(t, h.Define(t.Context(), xml))
		defer h.WithDomain(t.Context(), name, "undefine", (*libvirt.Domain).Undefine)
	}
	_, moved, err := render(standbyTree(t.Context(), Spec{XML: guest}, "token")) // It has had generated names before.
	must(t, err)
	if names, err := freeTapNames(t.Context(), h, Spec{XML: moved, trial: true}); err != nil || len(names) > 0 {
		t.Errorf("a trial got the names %v (%v)", names, err)
	}
	if _, err := freeTapNames(t.Context(), h, Spec{XML: "<domain"}); err == nil {
		t.Error("got no error for a broken definition")
	}
	names, err := freeTapNames(t.Context(), h, Spec{XML: moved})
	if want := map[int]string{2: "router-wan"}; err != nil || !maps.Equal(names, want) {
		t.Fatalf("got the names %v (%v), want %v", names, err, want)
	}
	d, _, err := render(standbyTree(t.Context(), Spec{XML: moved, taps: names}, "token"))
	must(t, err)
	for i, nic := range d.Devices.Interfaces {
		if generated := strings.HasPrefix(nic.Target.Dev, "hs"); generated == (i == 2) {
			t.Errorf("interface %d has the tap %s", i, nic.Target.Dev)
		}
	}
}
