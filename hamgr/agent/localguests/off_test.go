package localguests

import (
	"errors"
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestFirstReportAboutAGuestThatIsOff(t *testing.T) {
	for name, c := range map[string]struct {
		guest     guest
		autostart bool
		want      []core.Kind
		wantNote  bool
	}{
		"after a boot":           {guest: guest{state: off}, wantNote: true},
		"shut down since a boot": {guest: guest{state: off, reason: "shut down"}},
		"saved before a boot": {
			guest: guest{state: off, reason: "saved"}, autostart: true, want: []core.Kind{core.HostBooted},
		},
		"changed before a boot": {
			guest: guest{state: off, disksChanged: true}, autostart: true, want: []core.Kind{core.SpareFound},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.define("web1", c.guest)
				w.protect("web1", "h1", core.Off, func(p *core.Protection) { p.Autostart, p.Spare.Complete = c.autostart, true })
				w.pass(roundInterval)

				var got []core.Kind
				for _, command := range w.proposed {
					got = append(got, command.Kind)
				}
				if !slices.Equal(got, c.want) {
					w.t.Errorf("got the reports %v, want %v", got, c.want)
				}
				if _, noted := w.node.Notes.List()["web1"]; noted != c.wantNote {
					w.t.Errorf("got a note: %v, want %v", noted, c.wantNote)
				}
			})
		})
	}
}

func TestLateEventOfThePreviousRunIsNoStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("web1", guest{state: off, reason: "shut down"})
		w.protect("web1", "h1", core.Off)
		w.emit(virt.EventStarted, "web1")
		w.wantCalls("Propose web1", 0)
	})
}

func TestImagesAreWatchedOnlyWhileTheGuestIsKnownToBeOff(t *testing.T) {
	for name, c := range map[string]struct {
		state string // after the guest was seen to be off
		fault error
		want  bool
	}{
		"still off":     {state: off, want: true},
		"started since": {state: running},
		"libvirt fails": {state: off, fault: errInjected},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.define("web1", guest{state: c.state})
				w.fail("Inspect web1", c.fault)
				_, err := w.followWrites(w.t.Context(), w.protect("web1", "h1", core.Off), virt.Info{State: off})
				check.Must(w.t, err)
				if got := w.guest("web1").watched; got != c.want {
					w.t.Errorf("got watched = %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestEditsAndMissingImagesOfAGuestThatIsOff(t *testing.T) {
	definition := new(libvirtxml.Domain)
	check.Must(t, definition.Unmarshal(
		`<domain><devices><disk type="file"><source file="/a"/><target dev="vda"/></disk></devices></domain>`))
	for name, c := range map[string]struct {
		disk   apiv1.DiskFile
		change func(*guest, *core.Protection)

		missing string
		edited  bool
		err     error
	}{
		"an edit":              {disk: apiv1.DiskFile{Target: "vda", Newest: "/a", Format: "qcow2"}, edited: true},
		"no edit":              {change: func(g *guest, _ *core.Protection) { g.edited = false }},
		"a stale replica":      {change: func(_ *guest, p *core.Protection) { p.Spare.Complete = false }},
		"it has started":       {change: func(g *guest, _ *core.Protection) { g.state = running }},
		"a namesake":           {change: func(_ *guest, p *core.Protection) { p.UUID = "other" }},
		"another host's guest": {change: func(_ *guest, p *core.Protection) { p.Primary = "h2" }},
		"a deleted image":      {disk: apiv1.DiskFile{Target: "vda", Newest: "/a", Gone: true}, missing: "/a", edited: true},
		"an unmounted share":   {disk: apiv1.DiskFile{Target: "vda", Newest: "/a", Error: "no file"}, missing: "/a", edited: true},
		"a deleted volume":     {disk: apiv1.DiskFile{Target: "vda", Newest: "/dev/a", Gone: true}, missing: "/dev/a", edited: true},
		"an inactive volume":   {disk: apiv1.DiskFile{Target: "vda", Newest: "/dev/a", Error: "no file"}, edited: true},
		"a detached disk":      {disk: apiv1.DiskFile{Target: "vdb", Newest: "/b", Gone: true}, edited: true},
		"a deleted template":   {disk: apiv1.DiskFile{Target: "vda", Newest: "/orphan", Format: "qcow2"}, missing: "/template", edited: true},
		"a raw image":          {disk: apiv1.DiskFile{Target: "vda", Newest: "/orphan", Format: "raw"}, edited: true},
		"an overlay":           {disk: apiv1.DiskFile{Target: "vda", Newest: "/orphan", Format: "qcow2", Own: true}, edited: true},
		"lost firmware state":  {change: func(g *guest, _ *core.Protection) { g.lostFirmware = "/v" }, missing: "/v", edited: true},
		"a template that hangs": {
			disk:    apiv1.DiskFile{Target: "vda", Newest: "/hung", Format: "qcow2"},
			change:  func(_ *guest, p *core.Protection) { p.MissingImage = "/template" },
			missing: "/template", edited: true, err: errInjected,
		},
		"lost firmware state beside it": {
			disk:    apiv1.DiskFile{Target: "vda", Newest: "/hung", Format: "qcow2"},
			change:  func(g *guest, _ *core.Protection) { g.lostFirmware = "/v" },
			missing: "/v", edited: true, err: errInjected,
		},
		"it is not known to be off": {
			disk:   apiv1.DiskFile{Target: "vda", Newest: "/hung", Format: "qcow2"},
			change: func(_ *guest, p *core.Protection) { p.Phase = core.Solo },
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				g := guest{state: off, edited: true, definition: definition, disks: apiv1.GuestDisks{Disks: []apiv1.DiskFile{c.disk}}}
				p := w.protect("web1", "h1", core.Off, func(p *core.Protection) {
					if p.Spare = (core.Spare{Node: "h2", Complete: true}); c.change != nil {
						c.change(&g, p)
					}
				})
				w.define("web1", g)
				s := core.State{Protections: map[string]core.Protection{"web1": p}}
				if err := w.ReportDisks(w.t.Context(), s, "web1"); !errors.Is(err, c.err) {
					w.t.Errorf("got %v, want %v", err, c.err)
				}

				var got core.Command
				for _, command := range w.proposed {
					got = command
				}
				if got.MissingImage != c.missing || got.Edited != c.edited || w.told(core.SpareFound) {
					w.t.Errorf("got %+v, want a complete replica, the missing image %q and edited = %t", w.proposed, c.missing, c.edited)
				}
			})
		})
	}
}

func TestMissingImageIsNotWithdrawnWhileLibvirtFails(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("web1", guest{state: off})
		w.protect("web1", "h1", core.Off, func(p *core.Protection) { p.MissingImage = "/a" })
		w.fail("Inspect web1", errInjected)
		w.pass(roundInterval)
		w.wantCalls("Propose web1", 0)

		w.fail("Inspect web1", nil)
		w.pass(2 * diskCheckInterval)
		if !w.told(core.DisksNewest) {
			w.t.Errorf("got the commands %+v, want the report withdrawn", w.proposed)
		}
	})
}

func TestHostComparesTheDefinitionWithTheOneThatWasSent(t *testing.T) {
	h := realHost{n: &node.Node{Config: node.Config{DataDir: t.TempDir()}}}
	p, sent := core.Protection{Order: core.Order{UUID: "u"}}, virt.Info{XML: "<domain><memory>1</memory></domain>"}
	check.Must(t, diskmirror.ObserveOff(nil).WithSettings(sent).Record(h.n, p.UUID, "first"))
	for xml, want := range map[string]bool{sent.XML: false, "<domain><memory>2</memory></domain>": true} {
		if got := h.SettingsChanged(p, virt.Info{XML: xml}); got != want {
			t.Errorf("%s: got changed = %t, want %t", xml, got, want)
		}
	}
}
