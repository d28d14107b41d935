package main

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

func TestNothingIsReadFromAPlantedDataDirectory(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	link := dir + "/link"
	check.Must(t, os.WriteFile(dir+"/guests.json", []byte(`{"web1":{}}`), 0o600))
	check.Must(t, errors.Join(os.Symlink(dir, link), os.Lchown(link, 65534, 65534)))

	newNode(t).Want(t, 1, "", "may have planted", "serve", "--data", link, "--config", dir+"/none.yaml")
	for path, want := range map[string]int{dir: 1, link: 0} {
		if got := modifiedGuests(config.Config{DataDir: path}); len(got) != want {
			t.Errorf("%s: got the guests %q, want %d", path, got, want)
		}
	}
}
