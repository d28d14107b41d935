package image

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestNewestDisks covers a tool that redefines a guest with its original images after the guest has moved.
func TestNewestDisks(t *testing.T) {
	dir := t.TempDir()
	began := time.Now().Add(time.Hour) // later than the creation of the files
	at := func(name string, written time.Duration) string {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, began.Add(written), began.Add(written)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	made, moved, later := at("made.qcow2", 0), at("disks/g1.u/7/vda.raw", 10*time.Minute), at("disks/g1.u/9/vda.raw", 5*time.Minute)
	copied, before, restored := at("copied.raw", 20*time.Minute), at("disks/g1.u/6/vda.raw", -2*time.Hour), at("restored.raw", -3*time.Hour)
	vda := func(path string) map[string]Image { return map[string]Image{"vda": {Path: path, Format: "raw"}} }
	again := diskRecord{Disks: vda(moved), Run: "1", Generation: 8, Older: []string{copied}}
	ran := diskRecord{Disks: vda(moved), Run: "1", Generation: 8}
	off, first, second := virt.Run{}, virt.Run{ID: "1", Started: began}, virt.Run{ID: "2", Started: began.Add(15 * time.Minute)}
	here, elsewhere := LastRun{Host: "h1", Generation: 8}, LastRun{Host: "h2", Generation: 12}
	for what, c := range map[string]struct {
		note          diskRecord
		run           virt.Run
		runs, defined string
		last          LastRun

		older, warns, replaced bool
		newest                 string
	}{
		"it is about to be protected":                   {diskRecord{}, first, made, made, LastRun{}, false, false, false, made},
		"it was protected by an older hamgr":            {diskRecord{}, first, made, made, here, false, false, true, made},
		"and has moved":                                 {diskRecord{}, first, moved, moved, here, false, false, false, moved},
		"it is off since then":                          {diskRecord{}, off, "", made, here, false, false, true, made},
		"it is off, and was elsewhere":                  {diskRecord{}, off, "", made, elsewhere, false, false, false, ""},
		"it runs, and is defined as it runs":            {ran, first, moved, moved, here, false, false, false, moved},
		"it runs, and was defined anew":                 {ran, first, moved, made, here, false, true, false, moved},
		"it runs, and its definition names a copy":      {ran, first, moved, copied, here, false, true, false, moved},
		"it is off, and was defined anew":               {ran, off, "", made, here, false, true, false, moved},
		"it is off, and was given a later file":         {ran, off, "", copied, here, false, true, false, moved},
		"it was started from the files of long ago":     {ran, second, made, made, here, true, true, false, moved},
		"these have been written to since":              {ran, second, copied, made, here, true, true, false, moved},
		"it was off after that":                         {again, off, "", copied, here, false, true, false, moved},
		"it is started from them again":                 {again, second, copied, copied, here, true, true, false, moved},
		"hamgr had it here before that, too":            {diskRecord{Disks: vda(made), Generation: 8}, off, "", before, here, false, true, false, made},
		"a file with an old time was put in its place":  {diskRecord{Disks: vda(before), Generation: 8}, off, "", restored, here, false, true, false, before},
		"it was started again from the same":            {ran, second, moved, moved, here, false, false, false, moved},
		"it has moved its disk while it runs":           {ran, first, made, made, here, false, false, false, made},
		"hamgr has brought it back":                     {ran, second, later, later, LastRun{Host: "h1", Generation: 10}, false, false, false, later},
		"it has run elsewhere since":                    {ran, second, moved, moved, elsewhere, true, true, false, moved},
		"another guest of its name did":                 {diskRecord{}, second, made, made, LastRun{Host: "h2", UUID: "another", Generation: 12}, false, false, true, made},
		"libvirt has migrated it here":                  {ran, virt.Run{ID: "2", Migrated: true}, made, made, elsewhere, false, false, false, made},
		"somebody wants it here, whatever is elsewhere": {diskRecord{Disks: vda(made), Run: "2", Generation: 12}, virt.Run{ID: "3"}, made, made, elsewhere, false, false, false, made},
	} {
		l := comparison{record: c.note, run: c.run, last: c.last, thisHost: "h1", diskDir: filepath.Join(dir, "disks")}
		if c.runs != "" {
			l.running = vda(c.runs)
		}
		l.defined = vda(c.defined)
		g := apiv1.GuestDisks{Domain: "g1", Node: "h1"}
		next := l.evaluate(&g)
		if g.RunsOlder() != c.older || (g.Problem() != "") != c.warns || g.Replaced != c.replaced || next.Disks["vda"].Path != c.newest {
			t.Errorf("%s: got the problem %q, the report %+v and the record %+v, want %+v", what, g.Problem(), g, next, c)
		}
	}
}

func TestHasNoCopies(t *testing.T) {
	dir := t.TempDir()
	file := newFile(t, dir+"/g1.u/3/vda.raw")
	for _, c := range []struct {
		dir, uuid string
		want      bool
	}{{dir, "u", false}, {dir, "v", true}, {dir + "/missing", "u", true}, {file, "v", false}} {
		if got := hasNoCopies(c.dir, c.uuid); got != c.want {
			t.Errorf("%s in %s: got %v, want %v", c.uuid, c.dir, got, c.want)
		}
	}
}
