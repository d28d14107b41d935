package image

import (
	"testing"
)

func TestOnlyAMissingStateFileCountsAsEmpty(t *testing.T) {
	dir := t.TempDir()
	for name, c := range map[string]struct {
		path, want, err string
	}{
		"present":    {path: writeImage(t, dir+"/vars.fd"), want: "data"},
		"missing":    {path: dir + "/missing"},
		"no path":    {},
		"unreadable": {path: dir, err: "is a directory"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ReadStateFile(c.path)
			wantError(t, err, c.err)
			if string(got) != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
