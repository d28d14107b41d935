package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

const testUUID = "6f1d3c0a-52f4-4c7e-9d59-0c1b7a3e8f21"

// guest stands in for a backup host. It starts with one disk of eight blocks and one sector.
type guest struct {
	name     string
	disks    [][]byte
	firmware *apiv1.Firmware
	at       time.Time
	reads    atomic.Int64
}

func newGuest() *guest {
	return &guest{name: "web 1", disks: [][]byte{make([]byte, 8*blockSize+512)}, at: time.Unix(1e9, 0)}
}

func (g *guest) fill(block int, value byte) {
	copy(g.disks[0][block*blockSize:], bytes.Repeat([]byte{value}, blockSize))
}

func target(disk int) string { return "vd" + string(rune('a'+disk)) }

// source takes a snapshot one day after the previous one.
func (g *guest) source() Source {
	g.at = g.at.AddDate(0, 0, 1)
	s := apiv1.Snapshot{Domain: g.name, UUID: testUUID, Time: g.at, Firmware: g.firmware,
		XML: fmt.Sprintf("<domain><name>%s</name><uuid>%s</uuid></domain>", g.name, testUUID)}
	for i, d := range g.disks {
		s.Disks = append(s.Disks, apiv1.SnapshotDisk{Target: target(i), Size: uint64(len(d))})
	}
	return Source{Snapshot: s, Read: g.read}
}

func (g *guest) read(q apiv1.SnapshotRead) ([]byte, error) {
	disk := g.disks[q.Disk]
	block := func(n uint64) []byte { return disk[n*blockSize : min((n+1)*blockSize, uint64(len(disk)))] }
	data := make([]byte, 0, len(q.Blocks)*blockSize)
	for n := q.First; n < q.First+q.Sums; n++ {
		switch {
		case !q.Allocation:
			s := wire.SumOf(block(n))
			data = append(data, s[:]...)
			g.reads.Add(1)
		case wire.IsZero(block(n)) && n%2 == 0: // other empty blocks are allocated
			data = append(data, 0)
		default:
			data = append(data, 1)
		}
	}
	for _, n := range q.Blocks {
		data = append(data, block(n)...)
		g.reads.Add(1)
	}
	return data, nil
}

func options(parent *Chain) Options {
	define := func(xml string, files map[string]string) (string, error) { return fmt.Sprint(xml, files), nil }
	return Options{Since: parent, Define: define}
}

func chainOf(t testing.TB, b Backup) *Chain {
	t.Helper()
	c, err := b.OpenChain(t.Context())
	check.Must(t, err)
	t.Cleanup(c.Close)
	return c
}

// nightly does what hamgr backup --since last does.
func nightly(ctx context.Context, dir string, from Source, limit int) (Backup, error) {
	var parent *Chain
	if last, err := Last(dir, from.Domain, false); err == nil {
		c, err := last.OpenChain(ctx)
		if err != nil {
			return Backup{}, err
		}
		defer c.Close()
		if c.CanExtend(dir, limit) == nil && c.Scrub(ctx, false, nil) == nil {
			parent = c
		}
	}
	return Write(ctx, dir, from, options(parent))
}

// night changes the given blocks and makes a backup.
func (g *guest) night(t *testing.T, dir string, blocks ...int) Backup {
	t.Helper()
	for _, block := range blocks {
		g.fill(block, byte(g.at.YearDay()%255+1))
	}
	b, err := nightly(t.Context(), dir, g.source(), MaxChain)
	check.Must(t, err)
	return b
}

// restored extracts a backup and returns the content of its disks.
func restored(t *testing.T, b Backup) ([][]byte, error) {
	t.Helper()
	c, err := b.OpenChain(t.Context())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	images, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, t.TempDir(), nil, nil)
	if err != nil {
		return nil, err
	}
	defer func() { check.Must(t, RemoveImages(images)) }()
	var disks [][]byte
	for _, d := range b.Disks {
		disks = append(disks, contentOf(t, images[d.Target]))
	}
	return disks, nil
}

func contentOf(t *testing.T, path string) []byte {
	t.Helper()
	file, err := os.ReadFile(path)
	check.Must(t, err)
	r, err := qcow2.NewReader(bytes.NewReader(file))
	check.Must(t, err)
	if r.Backing != "" {
		t.Fatalf("got the backing file %s, want a standalone image", r.Backing)
	}
	disk := make([]byte, r.Size)
	for at := uint64(0); at < r.Size; at += blockSize * qcow2.TableEntries {
		table, err := r.Table(at / blockSize / qcow2.TableEntries)
		check.Must(t, err)
		for i, e := range table {
			if start := at + uint64(i)*blockSize; e.HasData() {
				check.Must(t, r.Read(e, disk[start:min(start+blockSize, r.Size)]))
			}
		}
	}
	return disk
}

func wantRestored(t *testing.T, b Backup, want []byte) {
	t.Helper()
	if got, err := restored(t, b); err != nil || !bytes.Equal(got[0], want) {
		t.Errorf("restore %s: got error %v or other data, want the guest's disk", b.Name(), err)
	}
}

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got error %v, want one that contains %q", what, err, text)
	}
}

func wantEntries(t *testing.T, dir string, want int) {
	t.Helper()
	if got, err := os.ReadDir(dir); err != nil || len(got) != want {
		t.Errorf("got %v in %s (%v), want %d entries", got, dir, err, want)
	}
}

// patch overwrites part of a file without changing its modification time, as a failing disk would.
func patch(t *testing.T, path string, at int64, data []byte) {
	t.Helper()
	st, err := os.Stat(path)
	check.Must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	check.Must(t, err)
	_, err = f.WriteAt(data, at)
	check.Must(t, errors.Join(err, f.Close(), os.Chtimes(path, time.Time{}, st.ModTime())))
}

func smallFileSystem(t *testing.T, size string) string {
	t.Helper()
	check.NeedRoot(t)
	dir := t.TempDir()
	check.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() { check.Must(t, unix.Unmount(dir, 0)) })
	return dir
}

// TestLongNames follows the path that QEMU builds while it opens a chain.
func TestLongNames(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	g.name = strings.Repeat("n", 250)
	chains, toBase := 0, ""
	for range 20 {
		b := g.night(t, dir, 1)
		if toBase = "/" + b.Since + toBase; b.Since == "" {
			chains, toBase = chains+1, ""
		}
		if _, err := os.Stat(b.Dir + toBase + "/vda.qcow2"); err != nil {
			t.Fatalf("the base of %s cannot be opened: %v", b.Name(), err)
		}
	}
	if chains != 2 {
		t.Errorf("got %d chains, want 2", chains)
	}
}

func BenchmarkFullBackup(b *testing.B) {
	g := newGuest()
	g.disks[0] = bytes.Repeat([]byte("data"), 64<<20)
	b.SetBytes(int64(len(g.disks[0])))
	for b.Loop() {
		made, err := Write(b.Context(), b.TempDir(), g.source(), options(nil))
		check.Must(b, err)
		check.Must(b, os.RemoveAll(made.Dir))
	}
}

func FuzzManifest(f *testing.F) {
	text, err := Backup{Format: format, Domain: "web1", Disks: []Disk{{Target: "vda", Size: 512}}}.manifest()
	check.Must(f, err)
	f.Add(text)
	f.Add([]byte(`{"format":1,"domain":"web1","disks":[{"target":"../../etc/x"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		b, err := parseManifest(text)
		if err != nil {
			return
		}
		for _, name := range b.requiredFiles() {
			if !filepath.IsLocal(name) || strings.Contains(name, "/") {
				t.Errorf("got the file %q, want a name inside the backup", name)
			}
		}
	})
}
