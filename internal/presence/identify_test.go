package presence

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestLabelOfABlockDevice(t *testing.T) {
	for file, want := range map[string]string{"dm/uuid": "data", "wwid": "data", "device/wwid": "data", "size": ""} {
		t.Run(file, func(t *testing.T) {
			dir := t.TempDir()
			create(t, dir+"/"+file)
			if got, err := labelOf(dir); got != want || err != nil {
				t.Errorf("got %q and %v, want %q", got, err, want)
			}
		})
	}

	t.Run("unreadable", func(t *testing.T) {
		dir := t.TempDir()
		check.Must(t, os.Mkdir(dir+"/wwid", 0o700))
		if got, err := labelOf(dir); err == nil {
			t.Errorf("got %q, want an error", got)
		}
	})
}

func TestIdentifyFollowsLinks(t *testing.T) {
	path := create(t, t.TempDir()+"/vda.raw")
	check.Must(t, os.Symlink(path, path+".link"))

	file, link := stored(t, path), stored(t, path+".link")
	if link.File != file.File || link.Name != path+".link" {
		t.Errorf("got %+v, want the link's name and the node %+v", link, file.File)
	}
}
