package image

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// TestRemoveDenyRule uses the rules that libvirt 11.3 writes for a guest with an overlay.
func TestRemoveDenyRule(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	check.Must(t, err)
	path := dir + "/g1.raw"
	check.Must(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Symlink("g1.raw", dir+"/volume"), os.Symlink(".", dir+"/linked")))
	before := `  "/var/lib/hamgr/disks/g1/10/vda.qcow2" rwk,
  "` + path + `" rk,
  # don't audit writes to readonly files
`
	denial := `  deny "` + path + `" w,
`
	after := `  deny "` + path + `.old" w,
  "` + path + `" rwk,
`
	for name, c := range map[string]struct {
		image, rules, want string
		err                error
	}{
		"a file":                       {image: path, rules: before + denial + after, want: before + after},
		"a link, like that of LVM":     {image: dir + "/volume", rules: before + denial + after, want: before + after},
		"a file in a linked directory": {image: dir + "/linked/g1.raw", rules: before + denial + after, want: before + after},
		"a file without a denial":      {image: path, rules: before + after, want: before + after},
		"an image on the network":      {image: "rbd:pool/g1", rules: before + denial, want: before + denial},
		"a missing file":               {image: dir + "/missing", rules: before + denial, err: fs.ErrNotExist},
	} {
		if got, err := removeDenyRule(t.Context(), c.rules, c.image); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got the error %v and the rules\n%s\nwant %v and\n%s", name, err, got, c.err, c.want)
		}
	}
}

func TestOnlyAMissingAppArmorProfileNeedsNoChange(t *testing.T) {
	for name, c := range map[string]struct {
		uuid string
		want error
	}{
		"no profile":            {uuid: "of-no-guest"},
		"an unreadable profile": {uuid: strings.Repeat("u", unix.PathMax), want: unix.ENAMETOOLONG},
	} {
		if err := allowWritesInAppArmor(t.Context(), c.uuid, "/srv/vms/g1.raw"); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestProfileStaysAsItIsIfNoRuleCanBeAdded(t *testing.T) {
	dir := t.TempDir()
	replaceForTest(t, &appArmorProfiles, dir)
	for _, c := range []struct{ rules, image, err string }{
		{"profile g {\n}\n", dir + "/missing", "no such file"}, {"# no profile\n", dir, ""},
	} {
		must(t, os.WriteFile(dir+"/libvirt-u", []byte(c.rules), 0o600))
		wantError(t, allowReadsInAppArmor(t.Context(), "u", c.image, "aside"), c.err)
		leftGuest{T: t}.wantData(dir+"/libvirt-u", c.rules)
	}
}
