package guestxml

import (
	"fmt"
	"strings"
	"testing"
)

// edited returns a copy of a definition in which every occurrence of a text is replaced.
func edited(t *testing.T, tree Tree, from, to string) Tree {
	t.Helper()
	if !strings.Contains(tree.String(), from) {
		t.Fatalf("got %s, want it to contain %s", tree, from)
	}
	return Tree{parseElement(strings.ReplaceAll(tree.String(), from, to))}
}

// SeaBIOS uses queues of at most 256 entries. It shortens a longer one, which virtio 0.9 does not allow, and then finds
// no bootable device.
func TestBootDiskWithALongQueueStaysModern(t *testing.T) {
	for size, want := range map[string]int{"256": 1, "512": 0, "1024": 0} {
		disk := strings.Replace(diskOn(1), "<source", `<driver queue_size="`+size+`"/><source`, 1)
		if got := tunedTree(t, debianWith(disk)).legacyAliases(); len(got) != want {
			t.Errorf("%s: got the legacy devices %q, want %d", size, got, want)
		}
	}
}

func TestOnlyKnownSettingsAreConverted(t *testing.T) {
	cases := map[string]int{
		`<driver name="vhost" queues="4" rx_queue_size="1024"><host csum="off"/></driver><mtu size="9000"/>`: 1,

		`<driver rx_queue_size="1024"/><boot order="1"/>`: 0,
		`<driver><future/></driver>`:                      0,
		`<future/>`:                                       0,
	}
	for _, feature := range []string{"iommu", "ats", "packed", "page_per_vq", "rss", "rss_hash_report", "future"} {
		cases[`<driver `+feature+`="on"/>`], cases[`<driver `+feature+`="off"/>`] = 0, 1
	}
	for setting, want := range cases {
		if got := tunedTree(t, debianWith(cardWith("virtio", setting))).legacyAliases(); len(got) != want {
			t.Errorf("%s: got the legacy devices %q, want %d", setting, got, want)
		}
	}
}

// The owner changes a tuned device, which keeps its alias. QEMU refuses to start with the override of that alias.
func TestTuningRemovesAnOverrideThatNoLongerFits(t *testing.T) {
	card, many := cardWith("virtio", ""), ""
	for bus := 1; bus <= 11; bus++ {
		many += diskOn(bus)
	}
	for name, c := range map[string]struct {
		device, from, to string
		repairs, legacy  int
	}{
		"no edit":                 {card, "", "", 0, 1},
		"another model":           {card, `type="virtio"`, `type="e1000e"`, 1, 0},
		"another bus":             {`<disk><target dev="vda" bus="virtio"/></disk>`, `"vda" bus="virtio"`, `"sda" bus="sata"`, 1, 0},
		"the user's alias":        {cardWith("virtio", `<alias name="ua-lan"/>`), `type="virtio"`, `type="e1000e"`, 1, 0},
		"a transitional model":    {card, `type="virtio"`, `type="virtio-transitional"`, 1, 1},
		"packed queues":           {card + diskOn(1), "<model", `<driver packed="on"/><model`, 1, 1},
		"a boot from the network": {cardWith("virtio", `<driver tx_queue_size="512"/>`), `"hd"`, `"network"`, 1, 0},
		"an IOMMU":                {card, "<devices>", `<devices><iommu model="intel"/>`, 1, 0},
		"fewer I/O ports":         {many, "<os>", `<os firmware="efi">`, 2, 9},
		"the user's argument":     {card, "<os>", costArgument("a.b=on") + "<os>", 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			tree := edited(t, tunedTree(t, debianWith(c.device)), c.from, c.to)
			again := tunedTree(t, tree.String())
			if got := again.legacyAliases(); len(got) != c.legacy {
				t.Errorf("got overrides for %q after another tuning, want %d", got, c.legacy)
			}
			if got := tree.RepairOverrides(); len(got) != c.repairs {
				t.Errorf("got the repairs %q, want %d", whats(got), c.repairs)
			}
			wantUndone(t, again.String(), edited(t, Tree{parseElement(debianWith(c.device))}, c.from, c.to).String())
		})
	}
}

func TestRepairLeavesTheUsersOverrides(t *testing.T) {
	tree := tunedTree(t, debianWith(cardWith("virtio", `<alias name="ua-lan"/>`)+cardWith("virtio", "")))
	tree = edited(t, tree, `type="virtio"`, `type="e1000e"`)
	tree.SetOwn(tunedSpace, nil)
	tree.RepairOverrides()
	if got := fmt.Sprint(tree.legacyAliases()); got != "[ua-lan]" {
		t.Errorf("got overrides for %s, want only the user's", got)
	}
}

func TestInterfaceOnAnSRIOVNetworkHasNoOverride(t *testing.T) {
	tree := tunedTree(t, debianWith(diskOn(1)+
		`<interface type="network"><source network="vfs"/><model type="virtio"/></interface>`))
	for i, networks := range [][]string{{"other", "vfs"}, nil} {
		tree.NotePassthrough(networks)
		if tree = tunedTree(t, tree.String()); len(tree.legacyAliases()) != 1+i {
			t.Errorf("%q: got the overrides %q, want %d", networks, tree.legacyAliases(), 1+i)
		}
	}
}
