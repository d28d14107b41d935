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
