package archive

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// plantLink creates a link that belongs to another user.
func plantLink(t *testing.T, target, link string) {
	t.Helper()
	check.Must(t, errors.Join(os.Symlink(target, link), os.Lchown(link, 65534, 65534)))
}

// The owner of the directory for backups can replace a backup with a link at any time.
func TestFilesOfABackupAreNotReachedThroughAPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	private, b := t.TempDir(), Backup{Dir: t.TempDir() + "/backup"}
	check.Must(t, os.WriteFile(private+"/file", nil, 0o600))
	plantLink(t, private, b.Dir)

	_, created := createImage(b.path("vda.qcow2"), blockSize, "")
	for what, err := range map[string]error{
		"create an image":  created,
		"write checksums":  (&partial{Backup: b}).writeSums(Disk{Target: "vda"}, func(storeSums) error { return nil }),
		"mark as damaged":  b.record(damage(unix.EIO)),
		"notify a parent":  Backup{Dir: filepath.Dir(b.Dir) + "/other/child", Since: "../../backup"}.notifyParent(),
		"remove an image":  RemoveImages(map[string]string{"vda": b.path("file")}),
		"remove leftovers": removeAll(b.path("file")),
	} {
		if !errors.Is(err, safepath.ErrPlanted) {
			t.Errorf("%s: got %v, want ErrPlanted", what, err)
		}
	}
	wantEntries(t, private, 1)
}

func TestBackupFailsIfItsDirectoryIsReplacedWithALink(t *testing.T) {
	check.NeedRoot(t)
	dir, private, o := t.TempDir(), t.TempDir(), options(nil)
	o.Define = func(xml string, _ map[string]string) (string, error) {
		hidden, _ := filepath.Glob(filepath.Join(dir, partialPrefix+"*"))
		check.Must(t, os.RemoveAll(hidden[0]))
		plantLink(t, private, hidden[0])
		return xml, nil
	}
	if _, err := Write(t.Context(), dir, newGuest().source(), o); !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v, want ErrPlanted", err)
	}
	wantEntries(t, private, 0)
	wantEntries(t, dir, 0)
}

// Each check of the hidden directory fails in turn, including the one before QEMU's user is given access to it.
func TestBackupIsNotPublishedIfItsDirectoryCannotBeChecked(t *testing.T) {
	for failing := 1; ; failing++ {
		dir, checks := t.TempDir(), 0
		fail := func(c inject.Call) unix.Errno {
			if c.Name == "stat" && isPartial(c.Path) && filepath.Dir(c.Path) == "." {
				if checks++; checks == failing {
					return unix.EIO
				}
			}
			return 0
		}
		var b Backup
		var err, setUp error
		// Only the calls of one goroutine are intercepted, and write starts its own.
		_, _ = write(t.Context(), dir, newGuest().source(), options(nil), false, func(p *partial) error {
			setUp = errors.Join(p.copyDisk(t.Context(), 0), inject.Files(dir, fail, func() { b, err = p.publish(t.Context()) }))
			return errors.New("do not publish it again")
		})
		check.Must(t, setUp)
		if checks == 0 {
			t.Fatal("the directory was never checked")
		}

		if err != nil {
			wantError(t, fmt.Sprint("check ", failing), err, unix.EIO.Error())
			wantEntries(t, dir, 0)
		} else if info, err := os.Stat(b.Dir); err != nil || info.Mode().Perm() != 0o711 {
			t.Errorf("check %d: got %v (%v), want a directory that QEMU can traverse", failing, info, err)
		}
		if checks < failing {
			return
		}
	}
}

func TestPrepareRemovesWhatKilledProcessesHaveLeft(t *testing.T) {
	dir, old := t.TempDir(), time.Now().Add(-2*abandonedAfter)
	for _, name := range []string{prunedPrefix + "1", partialPrefix + "old", partialPrefix + "new"} {
		check.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	check.Must(t, os.Chtimes(filepath.Join(dir, partialPrefix+"old"), old, old))
	_, err := Prepare(dir)
	check.Must(t, err)
	if left, _ := os.ReadDir(dir); len(left) != 1 || left[0].Name() != partialPrefix+"new" {
		t.Errorf("got %v, want only the backup that may still be written", left)
	}
}

func TestDirectoryBehindAPlantedLinkIsNotPrepared(t *testing.T) {
	check.NeedRoot(t)
	private, link := t.TempDir(), t.TempDir()+"/backups"
	b := newGuest().night(t, t.TempDir(), 1)
	leftover := filepath.Join(private, prunedPrefix+"1")
	check.Must(t, os.Mkdir(leftover, 0o700))
	plantLink(t, private, link)

	_, prepared := Prepare(link)
	_, restored := chainOf(t, b).ExtractFor(t.Context(), "web 1", asuser.Self, link+"/new", nil, nil)
	for _, err := range []error{prepared, restored} {
		wantError(t, "create the directory", err, "mkdir "+link)
	}
	if left, _ := filepath.Glob(private + "/*"); !slices.Equal(left, []string{leftover}) {
		t.Errorf("got %q, want root's directory unchanged", left)
	}
}
