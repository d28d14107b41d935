package image

import (
	"errors"
	"os"
	"testing"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
)

func TestImageIsAbsentOnlyIfItsStorageSaysSo(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Symlink("loop", dir+"/loop"))
	for name, c := range map[string]struct {
		path, want string
		err        error
	}{
		"present":            {path: newFile(t, dir+"/a.raw")},
		"missing":            {path: dir + "/missing", want: dir + "/missing"},
		"cannot be examined": {path: dir + "/loop", err: unix.ELOOP},
	} {
		t.Run(name, func(t *testing.T) {
			disk := etree.NewElement("disk")
			disk.CreateElement("source").CreateAttr("file", c.path)
			got, err := Absent(t.Context(), nil, disk)
			if !errors.Is(err, c.err) {
				t.Errorf("got the error %v, want %v", err, c.err)
			}
			if got != c.want {
				t.Errorf("got %q as absent, want %q", got, c.want)
			}
		})
	}
}
