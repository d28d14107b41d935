package standby

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestTuneTrialFollowsNoPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	h, private := testHost(t), t.TempDir()
	h.Images.Own = t.TempDir() + "/own"
	check.Must(t, errors.Join(os.Mkdir(private+"/tuning", 0o700),
		os.Symlink(private, h.Images.Own), os.Lchown(h.Images.Own, 65534, 65534)))

	if err := TryTuned(t.Context(), h, testDomain("tuned", "", "")); !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v, want ErrPlanted", err)
	}
	if _, err := os.Stat(private + "/tuning"); err != nil {
		t.Errorf("got %v, want root's directory unchanged", err)
	}
}

func TestTuneTrialNeedsItsEmptyDisk(t *testing.T) {
	const invalid = "<domain" // It ends a trial whose disk has been created.
	for call, want := range map[string]string{
		"stat .":                    "input/output error",
		"mkdir tuning":              "input/output error",
		"open tuning/empty.raw":     "input/output error",
		"truncate tuning/empty.raw": "input/output error",
		"none":                      "XML",
	} {
		h := &virt.Host{Images: virt.Images{Own: t.TempDir()}}
		dir := h.Images.Own + "/tuning"
		if call == "none" { // An earlier process has left its disk behind.
			check.Must(t, errors.Join(os.Mkdir(dir, 0o711), os.WriteFile(dir+"/empty.raw", nil, 0o600)))
		}
		var err error
		failed := false
		check.Must(t, inject.Files(h.Images.Own, func(c inject.Call) unix.Errno {
			if c.String() == call && !failed {
				failed = true
				return unix.EIO
			}
			return 0
		}, func() { err = TryTuned(t.Context(), h, invalid) }))
		if left, _ := os.ReadDir(h.Images.Own); !strings.Contains(fmt.Sprint(err), want) || len(left) > 0 {
			t.Errorf("%s: got %v and the leftovers %v, want %q and none", call, err, left, want)
		}
	}
}

func TestTuneTrialCreatesHamgrsDirectory(t *testing.T) {
	h := &virt.Host{Images: virt.Images{Own: t.TempDir() + "/own"}}
	if err := TryTuned(t.Context(), h, "<domain"); !strings.Contains(fmt.Sprint(err), "XML") {
		t.Errorf("got %v, want only an error about the definition", err)
	}
}
