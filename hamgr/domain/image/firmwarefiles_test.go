package image

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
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

// libvirt's directories for these files belong to QEMU's user and to swtpm's.
func TestStateFilesAreNotReachedThroughPlantedLinks(t *testing.T) {
	check.NeedRoot(t)
	private, shared := t.TempDir(), t.TempDir()
	secret := writeImage(t, private+"/tpm2-00.savestate")
	for link, target := range map[string]string{shared + "/vars.fd": secret, shared + "/tpm2": private} {
		check.Must(t, errors.Join(os.Symlink(target, link), os.Lchown(link, 65534, 65534)))
	}

	_, read := ReadStateFile(shared + "/vars.fd")
	for _, err := range []error{
		read, WriteStateFile(shared+"/tpm2/vars.fd", nil), WriteTPMState(shared+"/tpm2/tpm2-00.permall", nil),
	} {
		if !errors.Is(err, safepath.ErrPlanted) {
			t.Errorf("got %v, want ErrPlanted", err)
		}
	}
	if left, _ := filepath.Glob(private + "/*"); len(left) != 1 || left[0] != secret {
		t.Errorf("got %q, want root's directory unchanged", left)
	}
}
