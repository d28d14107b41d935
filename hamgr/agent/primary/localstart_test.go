package primary

import (
	"errors"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestsThatStartFromTheirHostsDefinition(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"it has disks":         func(p *core.Protection) { p.Disks = true },
		"it was off":           func(p *core.Protection) { p.Starting = true },
		"it stays on its host": func(p *core.Protection) { p.OnLoss = core.OnLossStop },
	} {
		t.Run(name, func(t *testing.T) {
			h, err := virt.Open(t.Context(), "test:///default")
			check.Must(t, err)
			defer h.Close()
			h.Images.Own = t.TempDir()
			check.Must(t, h.Define(t.Context(), testDomain))
			p := guestIn(core.Buffer, core.Recovering)
			p.ColdStart, p.OnLoss = true, core.OnLossRestart
			change(&p)
			m := newJob(t, &fakeCluster{}, p).machine
			m.node.Libvirt = h

			err = m.start(t.Context(), p)
			check.Must(t, errors.Join(err, h.WithDomain(t.Context(), "g1", "remove", func(d *libvirt.Domain) error {
				return errors.Join(d.Destroy(), d.Undefine()) // Only a running guest can be destroyed.
			})))
		})
	}
}

func TestEditOfAGuestThatIsOffIsNoticed(t *testing.T) {
	n := &node.Node{Config: node.Config{DataDir: t.TempDir()}}
	p, sent := core.Protection{Order: core.Order{UUID: "u"}}, virt.Info{XML: "<domain><memory>1</memory></domain>"}
	check.Must(t, diskmirror.ObserveOff(nil).WithSettings(sent).Record(n, p.UUID, "first"))
	for xml, want := range map[string]bool{sent.XML: false, "<domain><memory>2</memory></domain>": true} {
		if got := diskmirror.SettingsChanged(n, p, virt.Info{XML: xml}); got != want {
			t.Errorf("%s: got changed = %t, want %t", xml, got, want)
		}
	}
}
