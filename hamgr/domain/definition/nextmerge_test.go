package definition

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestNextDefinitionGetsTheReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		next, want   string
		unreplicated int
	}{
		"unchanged":           {"sda=/a sdb=/b", "sda=/ra sdb=/rb", 0},
		"another bus":         {"vda=/a vdb=/b", "vda=/ra vdb=/rb", 0},
		"swapped":             {"sda=/b sdb=/a", "sda=/rb sdb=/ra", 0},
		"an outdated image":   {"sda=/old sdb=/b", "sda=/ra sdb=/rb", 0},
		"one is detached":     {"sda=/b", "sda=/rb", 0},
		"a new one is before": {"sda=/new sdb=/a sdc=/b", "sda=/new sdb=/ra sdc=/rb", 1},
	} {
		local, err := guestxml.ReadTree(domainWithDisks("<memory>1</memory><genid>renewed</genid>", "sda=/ra sdb=/rb"))
		check.Must(t, err)
		next, unreplicated, err := mergeNext(wire.Hello{
			DomainXML: domainWithDisks("<memory>1</memory><genid>old</genid>", "sda=/a sdb=/b"),
			NextXML:   domainWithDisks("<memory>2</memory><genid>old</genid><unknown/>", c.next),
			Disks:     []wire.Disk{{Target: "sda"}, {Target: "sdb"}, {Target: image.NVRAMTarget}},
		}, local)
		check.Must(t, err)
		var disks []string
		for _, disk := range next.Devices("disk") {
			disks = append(disks, virt.TargetDev(disk)+"="+disk.SelectElement("source").SelectAttrValue("file", ""))
		}
		if got := strings.Join(disks, " "); got != c.want || len(unreplicated) != c.unreplicated {
			t.Errorf("%s: got %s with %d unreplicated, want %s with %d",
				name, got, len(unreplicated), c.want, c.unreplicated)
		}
		if want := "<memory>2</memory><genid>renewed</genid><unknown/>"; !strings.Contains(next.String(), want) {
			t.Errorf("%s: got %s, want %s in it", name, next, want)
		}
	}
}

func TestNextDefinitionOfAnotherGuestIsRefused(t *testing.T) {
	own := domainWithDisks("", "")
	local, err := guestxml.ReadTree(own)
	check.Must(t, err)
	for _, other := range []string{strings.Replace(own, "g1", "g2", 1), strings.Replace(own, ">u<", ">v<", 1), "<"} {
		if _, _, err := mergeNext(wire.Hello{DomainXML: own, NextXML: other}, local); err == nil {
			t.Errorf("got no error for %s", other)
		}
	}
}
