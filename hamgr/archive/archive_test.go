package archive

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// guest has one disk of eight blocks and a sector.
type guest struct {
	disk []byte
	at   time.Time
}

func newGuest() *guest { return &guest{disk: make([]byte, 8*blockSize+512), at: time.Unix(1e9, 0)} }

func (g *guest) fill(block int, value byte) {
	copy(g.disk[block*blockSize:], bytes.Repeat([]byte{value}, blockSize))
}

func (g *guest) source() Source {
	g.at = g.at.Add(time.Hour)
	block := func(n uint64) []byte { return g.disk[n*blockSize : min((n+1)*blockSize, uint64(len(g.disk)))] }
	return Source{
		Snapshot: client.Snapshot{Domain: "web 1", Time: g.at, XML: "xml", Disks: []client.SnapshotDisk{{Target: "vda", Size: uint64(len(g.disk))}}},
		Read: func(q client.SnapshotRead) (data []byte, _ error) {
			for n := range q.Sums {
				s := wire.SumOf(block(q.First + n))
				data = append(data, s[:]...)
			}
			for _, n := range q.Blocks {
				data = append(data, block(n)...)
			}
			return data, nil
		},
	}
}

func since(b *Backup) Options {
	return Options{Since: b, Progress: func(uint64, uint64) {}, Define: func(xml string, files map[string]string) (string, error) { return fmt.Sprint(xml, files), nil }}
}

func TestChain(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	g.fill(1, 1)
	g.fill(2, 2)
	g.fill(8, 8)
	full, err := Write(dir, g.source(), since(nil))
	check.Must(t, err)
	g.fill(1, 0)
	g.fill(3, 3)
	next, err := Write(dir, g.source(), since(&full))
	check.Must(t, err)
	if full.Stored() != 2*blockSize+512 || next.Stored() != blockSize || next.Since != "../"+filepath.Base(full.Dir) {
		t.Errorf("%+v, then %+v", full, next)
	}
	if xml, err := os.ReadFile(filepath.Join(next.Dir, xmlFile)); err != nil || !strings.Contains(string(xml), next.Dir+"/vda.qcow2") {
		t.Errorf("%s %v", xml, err)
	}
	last, err := Last(dir, "web 1", false)
	if err != nil || last.Dir != next.Dir || last.CanExtend() != nil {
		t.Errorf("%+v: %v, %v", last, err, last.CanExtend())
	}
	check.Must(t, os.Chtimes(filepath.Join(full.Dir, "vda.qcow2"), time.Time{}, time.Unix(1, 0))) // somebody has booted it
	if err := last.CanExtend(); err == nil || !strings.Contains(err.Error(), "was changed") {
		t.Error(err)
	}
	if _, err := Last(dir, "web", false); !errors.Is(err, ErrNone) {
		t.Error(err)
	}
}

// TestFullDiskLeavesTheLastBackup: nothing stays of the one that did not fit.
func TestFullDiskLeavesTheLastBackup(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	check.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=600k"))
	defer func() { check.Must(t, unix.Unmount(dir, 0)) }()
	g.fill(0, 1)
	first, err := Write(dir, g.source(), since(nil))
	check.Must(t, err)
	for block := range 8 {
		g.fill(block, 2)
	}
	if _, err := Write(dir, g.source(), since(&first)); !errors.Is(err, unix.ENOSPC) {
		t.Error(err)
	}
	last, err := Last(dir, "web 1", false)
	if left, _ := os.ReadDir(dir); err != nil || len(left) != 1 || last.CanExtend() != nil {
		t.Errorf("%v: %v, %v", left, err, last.CanExtend())
	}
}

type inMemory struct{ *bytes.Reader }

func (inMemory) Close() error { return nil }

func TestRestoreChecksEachBlock(t *testing.T) {
	g, to, installed := newGuest(), t.TempDir(), ""
	g.fill(4, 4)
	b, err := Write(t.TempDir(), g.source(), since(nil))
	check.Must(t, err)
	r := Restorer{Define: since(nil).Define, Progress: func(uint64, uint64) {},
		Open:    func(string) (ImageReader, error) { return inMemory{bytes.NewReader(g.disk)}, nil },
		Install: func(xml string, _ wire.Firmware) error { installed = xml; return nil },
	}
	g.disk[4*blockSize+7]++
	_, err = b.Restore(to, r)
	if left, _ := os.ReadDir(to); err == nil || len(left) > 0 || installed != "" {
		t.Errorf("a damaged backup: %v, %v, %q", err, left, installed)
	}
	g.disk[4*blockSize+7]--
	images, err := b.Restore(to, r)
	if err != nil || !strings.Contains(installed, images["vda"]) {
		t.Errorf("%v, %v, %q", images, err, installed)
	}
	if _, err := b.Restore(to, r); !errors.Is(err, os.ErrExist) || !exists(images["vda"]) {
		t.Errorf("a second restore: %v", err)
	}
}

func TestExport(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	g.fill(1, 1)
	first, err := Export(dir, g.source(), since(nil), func([]nbd.Export) error { return nil })
	check.Must(t, err)
	g.fill(2, 2)
	failed := errors.New("the program has failed")
	_, err = Export(dir, g.source(), since(&first), func(disks []nbd.Export) error {
		flags := ""
		for block := range uint64(4) {
			hole, _ := disks[0].Contexts[nbd.Allocation](block)
			dirty, _ := disks[0].Contexts[nbd.Bitmap+SinceBitmap](block)
			flags += fmt.Sprint(hole, dirty, ";")
		}
		got := make([]byte, 2)
		if _, err := disks[0].Data.ReadAt(got, 2*blockSize-1); err != nil || string(got) != "\x01\x02" || flags != "3 0;0 0;0 1;3 0;" {
			t.Errorf("%v, %v, %s", got, err, flags)
		}
		return failed
	})
	if last, _ := Last(dir, "web 1", true); !errors.Is(err, failed) || last.Dir != first.Dir || last.CanExtend() == nil {
		t.Errorf("%v, and the last is %+v", err, last)
	}
}
