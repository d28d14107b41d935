package virt

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// TestClockInLocalTime checks that a guest's clock keeps this host's time zone on any other host.
func TestClockInLocalTime(t *testing.T) {
	link, copied := filepath.Join(t.TempDir(), "link"), filepath.Join(t.TempDir(), "copy")
	must(t, os.Symlink("../usr/share/zoneinfo/Europe/Berlin", link))
	must(t, os.WriteFile(copied, []byte("TZif2\n\x00\nCET-1CEST,M3.5.0,M10.5.0/3\n"), 0o600))
	for _, c := range []struct{ clock, file, want string }{
		{`<clock offset="localtime"><timer name="rtc"/></clock>`, link,
			`<clock offset="timezone" timezone="Europe/Berlin"><timer name="rtc"/></clock>`},
		{`<clock offset="localtime"/>`, copied, `<clock offset="timezone" timezone="CET-1CEST,M3.5.0,M10.5.0/3"/>`},
		{`<clock offset="localtime"/>`, copied + ".none", `<clock offset="timezone" timezone="UTC"/>`},
		{`<clock offset="variable" adjustment="-60" basis="localtime"/>`, link,
			`<clock offset="variable" adjustment="7140" basis="utc"/>`},
		{`<clock offset="variable" adjustment="-60" basis="utc"/>`, link,
			`<clock offset="variable" adjustment="-60" basis="utc"/>`},
		{`<clock offset="utc"/>`, link, `<clock offset="utc"/>`},
	} {
		tree, err := guestxml.ReadTree("<domain>" + c.clock + "</domain>")
		must(t, err)
		if err := pinTimeZone(tree, c.file, 7200); err != nil || tree.String() != "<domain>"+c.want+"</domain>" {
			t.Errorf("%s with %s: got %s (%v), want %s", c.clock, c.file, tree, err, c.want)
		}
	}
}
