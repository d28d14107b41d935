package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestRestoredDisks: a guest is started from the disks with which it ran here last, and not from those of former times.
func TestRestoredDisks(t *testing.T) {
	for _, c := range []struct {
		what  string
		dirs  []string // each is a generation; with a mark, of a replica
		ended core.Ended
		want  string
	}{
		{"never restored here", nil, core.Ended{}, ""},
		{"a replica", []string{"7/replica"}, core.Ended{}, ""},
		{"restored", []string{"7"}, core.Ended{}, "7"},
		{"twice", []string{"7", "12"}, core.Ended{}, "12"},
		{"it has run elsewhere since", []string{"7", "12/replica"}, core.Ended{}, ""},
		{"of an earlier protection", []string{"7"}, core.Ended{UUID: "u", Generation: 8}, ""},
		{"and of this one", []string{"7", "12"}, core.Ended{UUID: "u", Generation: 8}, "12"},
		{"with a copy of its user's", []string{"7", "before-upgrade"}, core.Ended{}, "7"},
		{"the protection of another guest has ended", []string{"7"}, core.Ended{UUID: "v", Generation: 8}, "7"},
	} {
		n := &Node{Config: Config{DiskDir: t.TempDir()}, Cluster: &clustertest.Stub{Current: core.State{Ended: map[string]core.Ended{"g1": c.ended}}}}
		all := n.DisksOf("g1", "u")
		for _, dir := range c.dirs {
			must(t, os.MkdirAll(filepath.Join(all, dir), 0o755))
		}
		want := ""
		if c.want != "" {
			want = filepath.Join(all, c.want)
		}
		if got, err := n.RestoredDisks(core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}}); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", c.what, got, err, want)
		}
	}
}

// TestDisksOfAnyName: libvirt's longest names fit, and whose disks they are is known again, or those of a protected guest would be removed.
func TestDisksOfAnyName(t *testing.T) {
	const uuid = "fa634761-98f6-40c2-bc7a-8ceeb54e746e"
	for _, name := range []string{"web1", "a.b.", "web[1]*", strings.Repeat("n", 218), strings.Repeat("n", 247), strings.Repeat("東", 82)} {
		for what, s := range map[string]core.State{
			"protected": {Protections: map[string]core.Protection{"other": {Order: core.Order{UUID: "v"}}, name: {Order: core.Order{UUID: uuid}}}},
			"ended":     {Ended: map[string]core.Ended{"other": {UUID: "v"}, name: {UUID: uuid}}},
		} {
			n := &Node{Config: Config{DiskDir: t.TempDir()}, Cluster: &clustertest.Stub{Current: s}}
			dir := n.DisksOf(name, uuid)
			if err := os.Mkdir(dir, 0o755); err != nil || !utf8.ValidString(dir) {
				t.Errorf("%s: %v", name, err)
			}
			if guest, id, ok := n.GuestOf(dir); guest != name || id != uuid || !ok {
				t.Errorf("%s, %s: %s, %s", name, what, guest, id)
			}
		}
	}
}
