package image

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/hamgr/hamgr/hamgr/domain/blockjob/blockjobtest"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// overlayOn creates an image that belongs to QEMU's user.
func overlayOn(t *testing.T, backing, path string, mode os.FileMode) string {
	must(t, squash.QEMU.Do(func() error {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, mode)
		if err != nil {
			return err
		}
		defer f.Close()
		w, err := qcow2.NewWriter(f, 1<<20, backing)
		if err != nil {
			return err
		}
		return w.Close()
	}))
	return path
}

func TestPrivateImagesAreReadByTheirOwner(t *testing.T) {
	squash.Run(t, func(share string) {
		h := moveHost(t)
		base := squash.File(t, share+"/base.raw", nil)
		for path, want := range map[string]asuser.User{
			writeImage(t, share+"/root.raw"): asuser.Self,
			share + "/missing.raw":           asuser.Self,
			base:                             squash.QEMU,

			overlayOn(t, base, share+"/public.qcow2", 0o644): squash.QEMU,
		} {
			if got, err := readerOfAll(t.Context(), h, []mirror.Image{{Path: path}}); got != want || err != nil {
				t.Errorf("%s: got %v and %v, want %v", path, got, err, want)
			}
		}

		private := overlayOn(t, base, share+"/private.qcow2", 0o600)
		if got, err := backingChains([]string{private}); !slices.Contains(got, base) || err != nil {
			t.Errorf("got the backing files %q and %v, want %s", got, err, base)
		}
	})
}

func TestReaderIsTheUserOfTheFirstPrivateImage(t *testing.T) {
	squash.Run(t, func(share string) {
		images := []mirror.Image{{Path: writeImage(t, share+"/root.raw")}, {Path: squash.File(t, share+"/private.raw", nil)}}
		h := moveHost(t)
		if got, err := readerOfAll(t.Context(), h, images); got != squash.QEMU || err != nil {
			t.Errorf("got %v and %v, want %v", got, err, squash.QEMU)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := readerOfAll(ctx, h, nil)
		wantError(t, err, "canceled")
	})
}

func TestReaderReusesTheBuffersOfItsQEMU(t *testing.T) {
	const size, reads = 1 << 20, 64
	dir, want := realTempDir(t), bytes.Repeat([]byte{1}, size)
	script := "#!/bin/sh\nprintf $$ >$0.pid\nexec " + strings.Join(blockjobtest.Newest.Command(t), " ") + ` "$@"`
	must(t, os.WriteFile(dir+"/qemu", []byte(script), 0o700))
	must(t, os.WriteFile(dir+"/vda.raw", want, 0o600))
	replaceForTest(t, &findEmulator, func(*virt.Host, context.Context, bool) (string, error) { return dir + "/qemu", nil })

	readers, err := Open(t.Context(), moveHost(t), time.Minute, mirror.Image{Name: "vda", Path: dir + "/vda.raw", Format: "raw"})
	must(t, err)
	defer readers[0].Close()
	text, err := os.ReadFile(dir + "/qemu.pid")
	must(t, err)
	pid, err := strconv.Atoi(string(text))
	must(t, err)
	process, err := procfs.NewProc(pid)
	must(t, err)
	faults := func() uint {
		stat, err := process.Stat()
		must(t, err)
		return stat.MinFlt
	}

	before := faults()
	for range reads {
		got := make([]byte, size)
		if _, err := readers[0].ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the image was not read correctly: %v", err)
		}
	}
	if got, pages := faults()-before, uint(reads*size/os.Getpagesize()); got > pages/4 {
		t.Errorf("got %d page faults for reads of %d pages", got, pages)
	}
}
