package image

import (
	"os"
	"testing"
)

func TestPoolOf(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(dir+"/inner", 0o700))
	must(t, os.WriteFile(dir+"/file", nil, 0o600))
	pools := map[string]Pool{"a": {Type: "netfs", Dir: dir + "/inner"}, "b": {Type: "dir", Dir: dir}, "ceph": {Type: "rbd"}}
	for path, want := range map[string]string{dir + "/inner/new": "a", dir + "/file": "b", "/dev/null": "", "rbd://m/vms/a": ""} {
		if got := PoolOf(t.Context(), pools, path); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}

func TestOnlyLocalPoolsAreFoundUnderAnotherName(t *testing.T) {
	dir, link := t.TempDir(), t.TempDir()+"/link"
	must(t, os.Symlink(dir, link))
	path := newFile(t, dir+"/a.raw")
	for name, c := range map[string]struct {
		pool       Pool
		path, want string
	}{
		"a link to a directory":       {pool: Pool{Type: "dir", Dir: link}, path: path, want: "p"},
		"a link to a share":           {pool: Pool{Type: "netfs", Dir: link}, path: path},
		"a missing file in its place": {pool: Pool{Type: "dir", Dir: dir}, path: dir + "/missing", want: "p"},
	} {
		if got := PoolOf(t.Context(), map[string]Pool{"p": c.pool}, c.path); got != c.want {
			t.Errorf("%s: got the pool %q, want %q", name, got, c.want)
		}
	}
}
