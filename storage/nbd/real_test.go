package nbd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

// TestRealMirror: the mirror job of the lab's QEMU copies a disk to this server, and then each write. QEMU has no
// guest here, and writes by itself.
func TestRealMirror(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	const size = 40 << 20 // more than one request of zeroes
	source := filepath.Join(t.TempDir(), "source")
	first := make([]byte, size)
	for at := 3 << 20; at < 6<<20; at += 8 {
		be.PutUint64(first[at:], rand.Uint64())
	}
	if err := os.WriteFile(source, first, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, q := startQEMU(t, source)
	d := &disk{b: bytes.Repeat([]byte{0xff}, size)} // the job writes the zeroes, too
	ours, theirs := pair(t)
	ours.SetDeadline(time.Time{})
	ended := make(chan error, 1)
	go func() { ended <- Serve(ours, size, d) }()
	f, err := theirs.File()
	theirs.Close()
	if err != nil {
		t.Fatal(err)
	}
	err = q.PassFile(ctx, "hamgr-vda", f)
	f.Close()
	if err != nil {
		t.Fatal(err)
	}
	target, _ := json.Marshal(map[string]any{"driver": "raw", "discard": "unmap", "file": map[string]any{
		"driver": "nbd", "discard": "unmap", "export": "vda", "server": map[string]any{"type": "fd", "str": "hamgr-vda"}}})
	execute(ctx, t, q, "drive-mirror", map[string]any{"job-id": "hamgr-vda", "device": "vda", "mode": "existing",
		"sync": "full", "copy-mode": "write-blocking", "target": "json:" + string(target)}, nil)
	for synced := false; !synced; time.Sleep(5 * time.Millisecond) {
		var jobs []struct {
			Synced bool `json:"actively-synced"`
		}
		execute(ctx, t, q, "query-block-jobs", nil, &jobs)
		if len(jobs) == 0 {
			t.Fatal("the mirror has failed")
		}
		synced = jobs[0].Synced
	}
	for _, c := range []struct {
		line  string
		at    int
		value byte // there, afterwards
	}{
		{"write -P 17 10M 4k", 10 << 20, 17},
		{"write -P 18 11M 5M", 16<<20 - 1, 18},
		{"write -P 19 512 512", 512, 19},
		{"write -f -P 20 1M 4k", 1 << 20, 20}, // and onto the disk
		{"flush", 1 << 20, 20},
		{"write -z 11M 1M", 11 << 20, 0},
		{"discard 13M 1M", 12 << 20, 18}, // which QEMU may leave out, in both
	} {
		var said string
		execute(ctx, t, q, "human-monitor-command", map[string]any{"command-line": `qemu-io guest "` + c.line + `"`}, &said)
		now, err := os.ReadFile(source)
		if err != nil || now[c.at] != c.value {
			t.Fatalf("QEMU did not %s: %q, %v", c.line, said, err)
		}
		d.mu.Lock() // QEMU has said that it is done, so it is here
		if !bytes.Equal(d.b, now) {
			t.Errorf("after %s the copy is another", c.line)
		}
		d.mu.Unlock()
	}
	if d.longest > MaxWrite {
		t.Errorf("a write has %d bytes", d.longest)
	}
	if err := Alive(ours); err != nil {
		t.Errorf("while the job runs: %v", err)
	}
	execute(ctx, t, q, "block-job-cancel", map[string]any{"device": "hamgr-vda"}, nil)
	if err := check.Receive(t, ended, "the server ends"); err != nil {
		t.Errorf("after the job: %v", err)
	}
}

func execute(ctx context.Context, t *testing.T, q *qmp.Client, command string, args, out any) {
	t.Helper()
	if err := q.Execute(ctx, command, args, out); err != nil {
		t.Fatal(err)
	}
}

// startQEMU starts one without a machine in the file system of the lab's hosts. It has its files passed, so nothing
// is written there. It ends with ctx, which is for the whole test.
func startQEMU(t *testing.T, source string) (ctx context.Context, q *qmp.Client) {
	t.Helper()
	ctx, q, _ = startQEMUProcess(t, source)
	return ctx, q
}

func startQEMUProcess(t *testing.T, source string) (ctx context.Context, q *qmp.Client, pid int) {
	t.Helper()
	p, err := lab.Prepare(t.Context(), os.Stderr) // the first time it takes as long as the network does
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	f, err := os.OpenFile(source, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	ours, theirs := pair(t)
	ours.SetDeadline(time.Time{})
	monitor, err := theirs.File()
	theirs.Close()
	if err != nil {
		t.Fatal(err)
	}
	defer monitor.Close()
	var said bytes.Buffer
	c := exec.CommandContext(ctx, "/usr/bin/qemu-system-x86_64", "-machine", "none", "-nodefaults", "-no-user-config", "-display", "none",
		"-compat", "deprecated-input=reject", // A mirror must work without anything that QEMU is going to remove.
		"-chardev", "socket,id=qmp,fd=3", "-mon", "chardev=qmp,mode=control",
		"-add-fd", "fd=4,set=1", "-drive", "if=none,id=guest,driver=raw,node-name=vda,discard=unmap,"+
			"file.driver=file,file.filename=/dev/fdset/1,file.locking=off,file.auto-read-only=off,file.discard=unmap")
	c.SysProcAttr = &syscall.SysProcAttr{Chroot: p.Root, Pdeathsig: syscall.SIGKILL}
	c.Dir, c.Stderr, c.ExtraFiles = "/", &said, []*os.File{monitor, f}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Process.Kill()
		c.Wait()
		if t.Failed() {
			t.Logf("QEMU says: %s", &said)
		}
	})
	s, err := qmp.NewSocket(ctx, ours)
	if err != nil {
		t.Fatal(err)
	}
	return ctx, qmp.New(s), c.Process.Pid
}

// TestRealChanges: a copy that QEMU did not mirror to for a while needs only what was written since a mark. What is
// written from then on comes by the mirror, which copies nothing else.
func TestRealChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	const size = 5<<30 + 512 // more than one question about the bitmap
	source := filepath.Join(t.TempDir(), "source")
	if err := os.WriteFile(source, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(source, size); err != nil {
		t.Fatal(err)
	}
	ctx, q := startQEMU(t, source)
	io := func(line string) {
		t.Helper()
		execute(ctx, t, q, "human-monitor-command", map[string]any{"command-line": `qemu-io guest "` + line + `"`}, nil)
	}
	disks := []mirror.Disk{{Name: "vda", Node: "vda", Rest: true}}
	io("write -P 1 0 64k")
	mark := func(name string) {
		t.Helper()
		if err := mirror.Mark(ctx, q, disks, func() string { io("write -P 6 1G 512"); return name }); err != nil {
			t.Fatal(err)
		}
	}
	mark("old")
	io("write -P 2 1M 512")
	io("write -P 3 2G 100k")
	mark("young")
	io("write -P 4 3G 512")
	if marks, err := mirror.Marks(ctx, q, disks); err != nil || len(marks) != 2 {
		t.Fatalf("marks: %v, %v", marks, err)
	}
	d := &disk{b: make([]byte, 1<<20)}
	if err := mirror.Start(ctx, q, disks[0], func(conn *net.UnixConn) { go Serve(conn, size, d) }); err != nil {
		t.Fatal(err)
	}
	for synced := false; !synced; time.Sleep(5 * time.Millisecond) {
		p, err := mirror.Query(ctx, q)
		if synced = p.Synced; err != nil || p.Jobs != 1 {
			t.Fatalf("%+v, %v", p, err)
		}
	}
	if d.longest > 0 {
		t.Error("the mirror has copied what was there")
	}
	io("write -P 5 1k 512")
	if d.b[1024] != 5 || d.b[0] != 0 {
		t.Error("the mirror has not copied what is written now")
	}
	found := map[uint64]byte{} // the first byte of each part that has changed
	err := mirror.ReadChanges(ctx, q, disks, "old", func(conns []net.Conn) error {
		c, err := Open(conns[0], "vda", mirror.Changes)
		if err != nil {
			return err
		}
		return c.Dirty(func(offset, length uint64) error {
			b := make([]byte, min(length, MaxWrite))
			err := c.Read(b, offset)
			found[offset] = b[0]
			return err
		})
	})
	if want := map[uint64]byte{0: 1, 1 << 20: 2, 1 << 30: 6, 2 << 30: 3, 3 << 30: 4}; err != nil || !maps.Equal(found, want) {
		t.Errorf("changed: %v, %v; want %v", found, err, want)
	}
	if err := errors.Join(mirror.Unmark(ctx, q, func(name string) bool { return name == "young" }), mirror.Stop(ctx, q)); err != nil {
		t.Error(err)
	}
	if marks, err := mirror.Marks(ctx, q, disks); err != nil || !slices.Equal(marks, []string{"young"}) {
		t.Errorf("marks: %v, %v", marks, err)
	}
}

// TestRealBlocks checks that Blocks uses QEMU's knowledge of holes.
func TestRealBlocks(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	const block, size = 64 << 10, 4*(64<<10) + 512
	source := filepath.Join(t.TempDir(), "source")
	check.Must(t, errors.Join(os.WriteFile(source, []byte{1}, 0o600), os.Truncate(source, size)))
	ctx, q := startQEMU(t, source)
	check.Must(t, mirror.MarkAll(ctx, q, "move"))
	for _, line := range []string{"write -P 2 132k 512", "write -P 3 256k 512"} {
		execute(ctx, t, q, "human-monitor-command", map[string]any{"command-line": `qemu-io guest "` + line + `"`}, nil)
	}
	var got []Block
	err := mirror.ReadChanges(ctx, q, []mirror.Disk{{Name: "vda", Node: "vda"}}, "move", func(conns []net.Conn) error {
		c, err := OpenMapped(conns[0], "vda", mirror.Changes)
		if err == nil {
			got, err = c.Blocks(0, size, block)
		}
		return err
	})
	written := Block{HasData: true}
	if want := []Block{{HasData: true}, {}, written, {}, written}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestRealNextData(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	const size, used = 2 << 40, 1<<40 + 1<<20
	source := filepath.Join(t.TempDir(), "source")
	check.Must(t, errors.Join(os.WriteFile(source, nil, 0o600), os.Truncate(source, size)))
	ctx, q := startQEMU(t, source)
	execute(ctx, t, q, "human-monitor-command", map[string]any{"command-line": `qemu-io guest "write 1048577M 1M"`}, nil)
	disks := []mirror.Disk{{Name: "vda", Node: "vda"}}
	for _, c := range []struct {
		open                       func(net.Conn, string, string) (*Client, error)
		bitmap                     string
		offset, limit, start, stop uint64
	}{
		{OpenMapped, "", 0, size, used, used + 1<<20},
		{OpenMapped, mirror.Changes, 0, size, used, used + 1<<20},
		{OpenMapped, "", 0, 5 << 30, 5 << 30, 5 << 30},
		{OpenMapped, "", used + 1<<20, 2 * size, sparse.None, sparse.None},
		{Open, "", 0, size, 0, size}, // Nothing is known about its holes.
	} {
		check.Must(t, mirror.ReadChanges(ctx, q, disks, "", func(conns []net.Conn) error {
			client, err := c.open(conns[0], "vda", c.bitmap)
			check.Must(t, err)
			start, stop, err := client.NextData(c.offset, c.limit)
			if start != c.start || stop != c.stop {
				t.Errorf("from %d to %d: got %d to %d, want %d to %d", c.offset, c.limit, start, stop, c.start, c.stop)
			}
			return err
		}))
	}
}

// TestRealBitmapsOfLargeDisks checks that bitmaps become coarser instead of larger, and that the finer ones of an
// earlier version can still be read.
func TestRealBitmapsOfLargeDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	const size = 2 << 40
	source := filepath.Join(t.TempDir(), "source")
	check.Must(t, errors.Join(os.WriteFile(source, nil, 0o600), os.Truncate(source, size)))
	ctx, q := startQEMU(t, source)
	disks := []mirror.Disk{{Name: "vda", Node: "vda", Size: size}}
	check.Must(t, mirror.MarkAll(ctx, q, "move"))
	check.Must(t, mirror.Mark(ctx, q, disks, func() string { return "coarse" }))
	check.Must(t, mirror.Mark(ctx, q, []mirror.Disk{{Node: "vda"}}, func() string { return "fine" }))
	execute(ctx, t, q, "human-monitor-command", map[string]any{"command-line": `qemu-io guest "write 1T 512"`}, nil)

	var drives []struct {
		Inserted struct {
			Bitmaps []struct {
				Name        string
				Granularity uint64
			} `json:"dirty-bitmaps"`
		}
	}
	execute(ctx, t, q, "query-block", nil, &drives)
	got := map[string]uint64{}
	for _, b := range drives[0].Inserted.Bitmaps {
		got[b.Name] = b.Granularity >> 10
	}
	if want := map[string]uint64{"hamgr-move": 512, "hamgr-coarse": 512, "hamgr-fine": 64}; !maps.Equal(got, want) {
		t.Errorf("got the granularities %v in KiB, want %v", got, want)
	}
	for _, mark := range []string{"move", "coarse", "fine"} {
		var dirty []uint64
		check.Must(t, mirror.ReadChanges(ctx, q, disks, mark, func(conns []net.Conn) error {
			c, err := Open(conns[0], "vda", mirror.Changes)
			check.Must(t, err)
			return c.Dirty(func(offset, length uint64) error { dirty = append(dirty, offset, length); return nil })
		}))
		if want := []uint64{1 << 40, 512 << 10}; !slices.Equal(dirty, want) {
			t.Errorf("bitmap %s: got the dirty range %v, want %v", mark, dirty, want)
		}
	}
}

func TestRealQEMUReusesLargeBuffers(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	source := filepath.Join(t.TempDir(), "source")
	check.Must(t, os.WriteFile(source, bytes.Repeat([]byte{1}, MaxWrite), 0o600))
	ctx, q, pid := startQEMUProcess(t, source)
	process, err := procfs.NewProc(pid)
	check.Must(t, err)
	const writes = 40
	faults := func() uint {
		before, err := process.Stat()
		check.Must(t, err)
		for range writes {
			execute(ctx, t, q, "human-monitor-command", map[string]any{"command-line": `qemu-io guest "write -q 0 1M"`}, nil)
		}
		after, err := process.Stat()
		check.Must(t, err)
		return after.MinFlt - before.MinFlt
	}
	t.Logf("%d page faults at first", faults())

	check.Must(t, mirror.ReadChanges(ctx, q, []mirror.Disk{{Name: "vda", Node: "vda"}}, "", func(conns []net.Conn) error {
		c, err := OpenMapped(conns[0], "vda", "")
		check.Must(t, err)
		c.GrowHeap()
		return c.Read(make([]byte, 512), 0)
	}))
	if got, pages := faults(), uint(writes*MaxWrite/os.Getpagesize()); got > pages/2 {
		t.Errorf("got %d page faults for writes of %d pages", got, pages)
	}
}
