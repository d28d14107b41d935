package agent

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

// definitions describes the domains of the host, and hamgr's records of them.
func (b *bench) definitions() string {
	all, err := b.a.node.Libvirt.List(b.Context())
	b.must(err)
	return fmt.Sprint(all, definition.Recorded(b.a.node.Libvirt))
}

func TestEditedDefinitionKeepsItsName(t *testing.T) {
	b := newBench(t)
	b.ranHere("web1")
	b.a.told = core.State{
		Index: 7, Nodes: map[string]core.Node{"h2": {Name: "h2"}},
		Ended: map[string]core.Ended{"web1": {UUID: oldUUID, Primary: "h2"}},
	}
	b.must(b.a.node.Libvirt.Define(t.Context(), `<domain type="test"><name>web1</name><uuid>`+oldUUID+
		`</uuid><memory>131072</memory><os><type arch="x86_64">hvm</type></os></domain>`))

	before := b.definitions()
	if stale, err := b.a.staleNamesakes(t.Context(), "web1", newUUID); err == nil {
		t.Errorf("got the stale definitions %v, want a refusal", stale)
	}
	if err := b.a.FreeName(t.Context(), "web1", newUUID, ""); err == nil || b.definitions() != before {
		t.Errorf("got %v and %s, want a refusal and %s", err, b.definitions(), before)
	}
}
