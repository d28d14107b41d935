package durable

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

func TestMkdirAllFollowsNoPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	target, link := t.TempDir(), t.TempDir()+"/g1"
	check.Must(t, errors.Join(os.Symlink(target, link), MkdirAll(link+"/a/b", 0o700), os.Remove(target+"/a/b")))

	check.Must(t, os.Lchown(link, 65534, 65534))
	for _, dir := range []string{link, link + "/a/b"} {
		if err := MkdirAll(dir, 0o700); !errors.Is(err, safepath.ErrPlanted) {
			t.Errorf("%s: got %v, want ErrPlanted", dir, err)
		}
	}
	if _, err := os.Stat(target + "/a/b"); err == nil {
		t.Error("a directory was created through the link")
	}
}
