package archive

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

// TestUnsearchableDirectoryMayBeABackup checks that a failed lookup does not rule a directory out. It could be a renamed
// backup whose parent prune must keep. A link to itself makes every lookup fail, also for root.
func TestUnsearchableDirectoryMayBeABackup(t *testing.T) {
	for name, want := range map[string]bool{"before-upgrade": true, "lost+found": false} {
		dir := filepath.Join(t.TempDir(), name)
		check.Must(t, os.Symlink(name, dir))
		if got := mayBeBackupOf(dir, "web1"); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	if mayBeBackupOf(t.TempDir(), "web1") {
		t.Error("an empty directory: got true, want false")
	}
}

func TestRenamedDirectoryHasNoGuest(t *testing.T) {
	if got := (Unreadable{Dir: "/backups/old"}).Guest(); got != "" {
		t.Errorf("got %q, want no name", got)
	}
}

func TestListSeveralGuests(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	protection := &apiv1.ProtectRequest{Prefer: "h2"}
	for _, g.name = range []string{"web", "db", "web", "mail"} {
		o := options(nil)
		o.Protection = protection
		_, err := Write(t.Context(), dir, g.source(), o)
		check.Must(t, err)
	}
	check.Must(t, os.Mkdir(filepath.Join(dir, "dns-20200101T120000Z"), 0o700))
	for want, guests := range map[string][]string{"db mail web web dns": nil, "db web web": {"web", "db"}, "db dns": {"dns", "db"}} {
		l, err := List(dir, guests...)
		check.Must(t, err)
		var got []string
		for _, b := range l.Backups {
			got = append(got, b.Domain)
		}
		for _, u := range l.Unreadable {
			got = append(got, u.Guest())
		}
		if strings.Join(got, " ") != want || !reflect.DeepEqual(l.Backups[0].Protection, protection) {
			t.Errorf("%q: got %q and the options %+v, want %q and %+v", guests, got, l.Backups[0].Protection, want, protection)
		}
		for _, name := range []string{"web", "mail", "dns"} {
			if l.Has(name) != strings.Contains(want, name) {
				t.Errorf("%q: got Has(%s) = %v", guests, name, l.Has(name))
			}
		}
	}
}
