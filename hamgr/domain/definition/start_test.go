package definition

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func TestMissingMediaUnderAnyName(t *testing.T) {
	const below = "<backingStore type='volume'><format type='raw'/><source pool='POOL' volume='gone'/></backingStore>"

	for name, c := range map[string]struct {
		kind, source   string
		inactive, kept bool
	}{
		"a volume":                {kind: "volume", source: "<source pool='POOL' volume='seed'/>", kept: true},
		"a file":                  {kind: "file", source: "<source file='DIR/seed'/>", kept: true},
		"an unreadable file":      {kind: "file", source: "<source file='DIR/seed/below'/>", kept: true},
		"a missing file":          {kind: "file", source: "<source file='DIR/gone'/>"},
		"a missing device":        {kind: "block", source: "<source dev='DIR/gone'/>"},
		"a missing volume":        {kind: "volume", source: "<source pool='POOL' volume='gone'/>"},
		"a volume without a file": {kind: "volume", source: "<source pool='POOL' volume='deleted'/>"},
		"a missing pool":          {kind: "volume", source: "<source pool='gone' volume='seed'/>"},
		"an inactive pool":        {kind: "volume", source: "<source pool='POOL' volume='seed'/>", inactive: true},
		"a missing backing image": {kind: "file", source: "<source file='DIR/seed'/>" + below},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRestoreBed(t)
			if pool := b.pool("seed", "deleted"); c.inactive {
				must(t, pool.Destroy())
			}
			must(t, os.Remove(filepath.Join(b.dir, "deleted")))
			b.from.XML = b.with("<disk type='" + c.kind + "' device='cdrom'>" + c.source + "<target dev='hdc'/></disk>")
			wantMedium := func(when string) {
				if kept := len(guestxml.Chain(&b.parsed().Devices.Disks[1])) > 0; kept != c.kept {
					t.Errorf("after %s: got a medium: %v, want %v", when, kept, c.kept)
				}
			}
			_, err := b.install(b.plan())
			must(t, err)
			wantMedium("a restore")
			must(t, b.host.Define(t.Context(), b.from.XML))
			must(t, StartDefined(t.Context(), b.host, b.from.Name, ""))
			must(t, b.host.Destroy(t.Context(), b.from.Name))
			wantMedium("a start")
		})
	}
}

func TestFailedStartKeepsMissingMedia(t *testing.T) {
	b := newRestoreBed(t)
	const drive = "<disk type='file' device='cdrom'><source file='DIR/late.iso'/><target dev='hdc'/></disk>"
	must(t, b.host.Define(t.Context(), b.with(drive)))
	for _, result := range []error{os.ErrNotExist, nil} {
		got := withoutMissingMedia(t.Context(), b.host, b.from.Name, func() error { return result })
		text, err := b.host.PersistentDefinition(t.Context(), b.from.Name)
		must(t, err)
		if failed := result != nil; (got != nil) != failed || strings.Contains(text, "late.iso") != failed {
			t.Errorf("after the result %v: got %v and %s", result, got, text)
		}
	}
}
