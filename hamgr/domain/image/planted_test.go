package image

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

// plantedLink returns another user's link to target.
func plantedLink(t *testing.T, target string) string {
	t.Helper()
	check.NeedRoot(t)
	link := t.TempDir() + "/link"
	must(t, errors.Join(os.Symlink(target, link), os.Lchown(link, 65534, 65534)))
	return link
}

func TestImagesAreNotCreatedThroughPlantedLinks(t *testing.T) {
	private := t.TempDir()
	dir, overlay := plantedLink(t, private), plantedLink(t, private+"/new")
	for what, err := range map[string]error{
		"the destination of a move": reserveFile(dir+"/vda.raw", asuser.Self),
		"an overlay":                createOverlayFiles(t.Context(), moveHost(t), "g1", filepath.Dir(overlay), []string{overlay}),
	} {
		if !errors.Is(err, safepath.ErrPlanted) {
			t.Errorf("%s: got %v, want ErrPlanted", what, err)
		}
	}
	if left, _ := os.ReadDir(private); len(left) > 0 {
		t.Errorf("got %v, want root's directory unchanged", left)
	}
}

func TestNewTPMStateReplacesTheVolatileState(t *testing.T) {
	dir := t.TempDir() + "/g1/tpm2"
	path := dir + "/tpm2-00.permall"
	must(t, WriteTPMState(path, []byte("old")))
	writeImage(t, dir+"/tpm2-00.volatilestate")
	writeImage(t, dir+"/tpm2-00.savestate")

	must(t, WriteTPMState(path, []byte("new")))
	data, err := ReadStateFile(path)
	if left, _ := os.ReadDir(dir); err != nil || string(data) != "new" || len(left) != 1 {
		t.Errorf("got %q (%v) and the files %v, want only the new state", data, err, left)
	}
}

func TestStateFileReportsADirectoryThatCannotBeCreated(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Symlink("missing", dir+"/link"))
	wantError(t, WriteStateFile(dir+"/link/vars.fd", nil), "mkdir "+dir+"/link")
}

// flashFileHost has a guest whose UEFI variables cannot be found in QEMU's memory.
type flashFileHost struct {
	guestHost
	file string
}

func (h flashFileHost) Monitor(string) *qmp.Client {
	const drive = `{"qdev": "/machine/system.flash%d", "inserted": {"image": {"filename": %q, "format": "raw", "virtual-size": 4}}}`
	return qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
		if command != "query-block" {
			return nil, errors.New("not permitted")
		}
		return json.RawMessage(fmt.Sprintf("["+drive+","+drive+"]", 0, "/CODE.fd", 1, h.file)), nil
	}))
}

func TestFlashIsReadFromItsFileUnlessThatIsAPlantedLink(t *testing.T) {
	file, log := t.TempDir()+"/VARS.fd", slog.New(slog.DiscardHandler)
	must(t, os.WriteFile(file, []byte("vars"), 0o600))
	_, err := openFlash(t.Context(), flashFileHost{file: plantedLink(t, file)}, log, virt.Info{})
	if !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v, want ErrPlanted", err)
	}

	flash, err := openFlash(t.Context(), flashFileHost{file: file}, log, virt.Info{})
	must(t, err)
	if data, err := io.ReadAll(flash); err != nil || string(data) != "vars" {
		t.Errorf("got %q (%v), want the file's content", data, err)
	}
}
