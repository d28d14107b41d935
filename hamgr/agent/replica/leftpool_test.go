package replica

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestCopyOutsideItsPoolIsReported(t *testing.T) {
	c := emptySite(t, core.ModeRestart, t.TempDir())
	c.EditState(func(s *core.State) {
		s.Parts = map[string][]core.PartRecord{"h1": {{Part: core.Part{Pools: []string{"ssd"}}}}}
	})
	hello := wire.Hello{Domain: "g1", UUID: "u", Disks: []wire.Disk{
		{Target: "vda", Pool: "ssd"}, {Target: "vdb", Pool: "ssd"}, {Target: "vdc", Pool: "default"},
		{Target: "vdd", Pool: "ssd", Backing: &wire.Image{}},
	}}
	told := c.toldDuring(func() { c.reportLeftPools(hello, storage.Pools{"vda": "/srv/ssd"}) })
	if len(told) != 1 || !strings.Contains(told[0].Cause, "the replica of vdb on h2") {
		t.Errorf("got %+v, want one event for vdb", told)
	}

	hello.Generation, hello.Session, hello.Disks = 1, "s", []wire.Disk{{Target: "vda", Size: 1 << 20, Pool: "ssd"}}
	c.toldDuring(func() {
		disks, _, err := c.openCopy(hello)
		must(t, err)
		disks.Close()
	})
	c.wantEvent(core.Trouble, "the replica of vda on h2")
}

func TestEncryptedDiskIsNotCopiedToAnUnencryptedHost(t *testing.T) {
	c := emptySite(t, core.ModeRestart, t.TempDir())
	c.node.DiskDir = "/proc/disks"
	c.edit(func(p *core.Protection) { p.Encrypted = []string{"vda"} })
	_, _, err := c.openCopy(wire.Hello{Domain: "g1", UUID: "u", Generation: 1, Session: "s", Disks: vda(1, 1)})
	if err == nil || !strings.Contains(err.Error(), "the data of vda must stay encrypted") {
		t.Errorf("got %v, want a refusal", err)
	}
}
