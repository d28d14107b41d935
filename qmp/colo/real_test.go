package colo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
	guestimage "github.com/hamgr/hamgr/test/guest/image"
)

func realContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestRealProbe(t *testing.T) {
	path, accel := emulator(t)
	r, err := Probe(t.Context(), path, accel == "kvm")
	if err != nil || !r.OK || r.Version == "" || r.Missing != "" {
		t.Fatalf("%+v, %v", r, err)
	}
}

// TestRealEpochs compares what a session collects with the guest's memory at the moment
// of its checkpoint, over several sessions of one QEMU.
func TestRealEpochs(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	for range 3 {
		m := &memory{limit: 1 << 30}
		s, err := Arm(g.Ctx, g.client, Options{}, m)
		if err != nil {
			t.Fatal(err)
		}
		g.compareFirst(t, m.main())
		if err := s.Ready(); err != nil {
			t.Fatal(err)
		}
		g.firstCheckpoint(t, s, m, m.main())
		last, n := g.count(t), 0
		g.epochs(t, s, m, 24, func([]byte) {
			now, err := checkCounters(m.main())
			if err != nil || now < last {
				t.Fatalf("epoch %d: %d after %d, %v", n, now, last, err)
			}
			if reg, err := register(g.Ctx, g.client); err != nil || reg != now && reg != now+1 {
				t.Fatalf("epoch %d: register %d, memory %d, %v", n, reg, now, err)
			}
			if n++; n%8 == 0 {
				g.compare(t, m.main())
			}
			last = now
		})
		g.disarm(t, s)
	}
}

// QEMU's STOP event precedes the flush of its disks. The stopped callback must follow it, or a slow disk would count as
// time for saving the devices.
func TestRealStoppedFollowsTheFlush(t *testing.T) {
	const flush = 200 * time.Millisecond
	disk := fmt.Sprintf("if=virtio,id=slow,driver=null-co,read-zeroes=on,latency-ns=%d", flush.Nanoseconds())
	g := bootGuest(t, realContext(t), "-drive", disk)
	g.waitCount(t, 10)
	s := g.session(t, drain{})
	check.Must(t, s.WaitRequest(g.Ctx))
	write := map[string]string{"command-line": `qemu-io slow "write -q 0 512"`}
	check.Must(t, g.client.Execute(g.Ctx, "human-monitor-command", write, nil))

	var stopping time.Duration
	asked := time.Now()
	_, err := s.Capture(g.Ctx, func() error {
		stopping = time.Since(asked)
		return nil
	}, drain{})
	check.Must(t, err)
	t.Logf("stopping took %v, and saving %v", stopping, time.Since(asked)-stopping)
	if stopping < flush {
		t.Errorf("got a stopped guest after %v, want it to wait for the flush of %v", stopping, flush)
	}
	g.disarm(t, s)
}

// TestRealKeepsItsMemory: QEMU does not grow with the number of its checkpoints. One that
// describes its devices would by 60 KiB and more with each.
func TestRealKeepsItsMemory(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	s := g.session(t, drain{})
	const epochs, limit = 200, 4 << 20
	g.epochs(t, s, drain{}, 50, nil)
	before := g.anonymous(t)
	g.epochs(t, s, drain{}, epochs, nil)
	if grown := g.anonymous(t) - before; grown > limit {
		t.Errorf("QEMU grew by %d KiB in %d checkpoints", grown>>10, epochs)
	}
	g.disarm(t, s)
}

// anonymous is how much memory QEMU has of its own, in bytes.
func (g *guest) anonymous(t *testing.T) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", g.PID))
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(b), "RssAnon:")
	kib, err := strconv.Atoi(strings.Fields(after)[0])
	if err != nil {
		t.Fatal(err)
	}
	return kib << 10
}

// TestRealNoWriteMissed begins many sessions, of a guest with so much memory that its first
// copy takes a while: what the guest writes after it must be in the next checkpoints. With
// Options.DowntimeLimit in force, most sessions would miss it under TCG.
func TestRealNoWriteMissed(t *testing.T) {
	g := bootGuest(t, realContext(t), "-m", "512")
	g.waitCount(t, 10)
	for round := range 10 {
		m := &lowest{}
		s := g.session(t, m)
		g.firstCheckpoint(t, s, m, m.ram[:])
		g.epochs(t, s, m, 2, func([]byte) {
			now, err := checkCounters(m.ram[:])
			if reg, rerr := register(g.Ctx, g.client); err != nil || rerr != nil || reg != now && reg != now+1 {
				t.Fatalf("round %d: register %d, memory %d, %v, %v", round, reg, now, err, rerr)
			}
		})
		g.disarm(t, s)
	}
}

// lowest is a Sink that keeps the counters' part of main RAM.
type lowest struct {
	main int
	ram  [counterEnd]byte
}

func (l *lowest) Layout(_ []byte, blocks []Block) error {
	l.main = slices.IndexFunc(blocks, func(b Block) bool { return b.Name == "pc.ram" })
	return nil
}

func (l *lowest) Page(block int, offset uint64, data []byte) error {
	if block == l.main && offset < counterEnd {
		copy(l.ram[offset:], data)
	}
	return nil
}

func (l *lowest) Fill(block int, offset uint64, value byte) error {
	return l.Page(block, offset, bytes.Repeat([]byte{value}, PageSize))
}

// TestRealBusyGuest: the first copy of a guest that always writes ends. Left alone it does
// by luck, at the median after some 3,000 passes; a minute was not enough for 75 copies.
func TestRealBusyGuest(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	most := uint64(0)
	for range 100 {
		s := g.session(t, drain{})
		most = max(most, s.in.off)
		g.disarm(t, s) // the guest had the processor, so it was not all read at once
	}
	t.Logf("at most %d MiB of a guest of %d", most>>20, guestMemory>>20)
}

// TestRealRestore brings a checkpoint to life in a second QEMU, its main RAM a shared
// mapping of the replica's file, as a standby's is.
func TestRealRestore(t *testing.T) {
	ctx := realContext(t)
	g := bootGuest(t, ctx)
	g.waitCount(t, 10)
	m := &memory{limit: 1 << 30}
	s := g.session(t, m)
	file := filepath.Join(g.dir, "pc.ram")
	os.WriteFile(file, make([]byte, guestMemory), 0o600)
	standby, stream := bootStandby(t, ctx, file)
	var state []byte
	var reg uint32
	g.epochs(t, s, m, 25, func(b []byte) {
		var err error
		state = bytes.Clone(b)
		if reg, err = register(ctx, g.client); err != nil {
			t.Fatal(err)
		}
	})
	g.Stop() // the primary dies
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(m.main(), 0)
		f.Close()
	}
	if err == nil {
		wantNoRunWithoutTheEnd(t, file, image(m, "pc.ram", state))
		err = WriteRestore(stream, image(m, "pc.ram", state))
	}
	stream.Close()
	if err != nil {
		t.Fatal(err)
	}
	standby.await(t, "paused")
	standby.compare(t, m.main())
	n, err := checkCounters(m.main())
	if got, rerr := register(ctx, standby.client); got != reg || err != nil || rerr != nil {
		t.Fatalf("register %d, was %d; memory %d; %v, %v", got, reg, n, err, rerr)
	}
	if err := standby.client.Execute(ctx, "cont", nil, nil); err != nil {
		t.Fatal(err)
	}
	standby.waitCount(t, n)
	secondLife(t, standby)
}

// wantNoRunWithoutTheEnd checks that QEMU waits for the end of the stream, and exits if that never comes.
func wantNoRunWithoutTheEnd(t *testing.T, ram string, r RestoreImage) {
	standby, stream := bootStandby(t, realContext(t), ram)
	r.BeforeEnd = func() error {
		standby.await(t, "inmigrate")
		return io.ErrClosedPipe
	}
	if err := errors.Join(WriteRestore(stream, r), stream.Close()); !errors.Is(err, io.ErrClosedPipe) {
		t.Fatalf("got %v, want the error of BeforeEnd", err)
	}
	check.Until(t, "QEMU exits", func() bool {
		s, err := queryStatus(standby.Ctx, standby.client)
		if err == nil && s.run == "paused" {
			t.Fatal("QEMU has accepted a stream without its end")
		}
		return err != nil
	})
}

// secondLife: who was restored is a primary like any other.
func secondLife(t *testing.T, g *guest) {
	m := &memory{limit: 1 << 30}
	s := g.session(t, m)
	g.firstCheckpoint(t, s, m, m.main())
	g.epochs(t, s, m, 10, func([]byte) {
		if _, err := checkCounters(m.main()); err != nil {
			t.Fatal(err)
		}
	})
	g.disarm(t, s)
}

// bootStandby starts a QEMU that waits for a stream on the pipe returned.
func bootStandby(t *testing.T, ctx context.Context, file string) (*guest, io.WriteCloser) {
	t.Helper()
	g := bootGuest(t, ctx, "-S", "-incoming", "defer", "-machine", "pc,memory-backend=pc.ram", "-object",
		fmt.Sprintf("memory-backend-file,id=pc.ram,size=%d,mem-path=%s,share=on", guestMemory, file))
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	t.Cleanup(func() { w.Close() })
	if err = g.client.PassFile(ctx, "in", r); err == nil {
		err = g.client.Execute(ctx, "migrate-incoming", map[string]string{"uri": "fd:in"}, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return g, w
}

// TestRealArmFails: after a failed Arm the guest runs, COLO is off, and the next one works.
func TestRealArmFails(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	full := errors.New("replica is full")
	for _, at := range []string{"layout", "page", "fill"} {
		if _, err := Arm(g.Ctx, g.client, Options{}, &failing{at: at, err: full}); !errors.Is(err, full) {
			t.Fatalf("%s: %v", at, err)
		}
		g.wantRunningFree(t)
	}
	cause := errors.New("the order was withdrawn")
	ctx, cancel := context.WithCancelCause(g.Ctx)
	_, err := Arm(ctx, g.client, Options{}, &calling{f: func() { cancel(cause) }})
	if !errors.Is(err, cause) {
		t.Fatal(err)
	}
	g.wantRunningFree(t)
	secondLife(t, g)
}

// calling is a Sink that calls f on the first page.
type calling struct {
	drain
	f func()
}

func (c *calling) Page(int, uint64, []byte) error { c.f(); return nil }

// TestRealUntouched: Recover leaves alone what is not ours.
func TestRealUntouched(t *testing.T) {
	g := bootGuest(t, realContext(t))
	if err := g.client.Execute(g.Ctx, "stop", nil, nil); err != nil {
		t.Fatal(err)
	}
	if err := Recover(g.Ctx, g.client); err != nil {
		t.Fatal(err)
	}
	if s, err := queryStatus(g.Ctx, g.client); err != nil || s.run != "paused" {
		t.Fatalf("%v, %v", s, err)
	}
	if _, err := Arm(g.Ctx, g.client, Options{}, drain{}); err == nil || !strings.Contains(err.Error(), "resume it first") {
		t.Fatal(err)
	}
}

// TestRealAfterSnapshot: QEMU has saved its guest before, has restored it, or has sent it away in vain.
func TestRealAfterSnapshot(t *testing.T) {
	dir := t.TempDir()
	made, _, err := guestimage.Guest{Disks: []guestimage.Disk{{Format: "qcow2", SizeMiB: 64}}}.MakeDisks(dir)
	if err != nil {
		t.Fatal(err)
	}
	g := bootGuest(t, realContext(t), "-drive", "if=virtio,format=qcow2,file="+filepath.Join(dir, made[0]))
	hmp := func(line string) {
		var said string
		if err := g.client.Execute(g.Ctx, "human-monitor-command", map[string]string{"command-line": line}, &said); err != nil || said != "" {
			t.Fatalf("%s: %q, %v", line, said, err)
		}
	}
	g.waitCount(t, 10)
	for _, before := range []string{"savevm one", "loadvm one", "savevm one", "migrate exec:cat>/dev/null"} {
		hmp(before)
		for backoff := pollBackoff(); ; { // "migrate" returns at once
			if s, err := queryStatus(g.Ctx, g.client); err != nil || s.Over() {
				break
			}
			if err := wait.Sleep(g.Ctx, backoff.Next()); err != nil {
				t.Fatal(err)
			}
		}
		hmp("cont")
		m := &memory{limit: 1 << 30}
		s, err := Arm(g.Ctx, g.client, Options{}, m)
		if err != nil {
			t.Errorf("after %s: %v", before, err)
			continue
		}
		g.compareFirst(t, m.main())
		if err := s.Ready(); err != nil {
			t.Fatal(err)
		}
		g.epochs(t, s, m, 3, nil)
		g.disarm(t, s)
	}
}

// TestRealRequest: QEMU asks for a checkpoint when the guest runs, and not before. What is sent to the guest waits for that, so
// it must not take long.
func TestRealRequest(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	s := g.session(t, drain{})
	var waits []time.Duration
	for range 200 {
		told := time.Now()
		if err := s.WaitRequest(g.Ctx); err != nil {
			t.Fatal(err)
		}
		waits = append(waits, time.Since(told))
		if is, err := queryStatus(g.Ctx, g.client); err != nil || is.run != "running" {
			t.Fatalf("QEMU asks for a checkpoint of a guest that is %q; %v", is.run, err)
		}
		if _, err := s.Capture(g.Ctx, nil, drain{}); err != nil {
			t.Fatal(err)
		}
		if err := s.Resume(); err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(waits)
	t.Logf("from when it was told to let the guest run until it asked: %v in the median, %v for 9 of 10", waits[100], waits[180])
	g.disarm(t, s)
}

// write has the guest's chipset see what a guest would write to a port.
func (g *guest) write(t *testing.T, command string) {
	t.Helper()
	if err := g.client.Execute(g.Ctx, "human-monitor-command", map[string]string{"command-line": command}, nil); err != nil {
		t.Fatal(err)
	}
}

func (g *guest) await(t *testing.T, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(g.Ctx, time.Minute)
	defer cancel()
	for backoff := pollBackoff(); ; {
		s, err := queryStatus(ctx, g.client)
		if err == nil && s.run == want {
			return
		}
		if err == nil {
			err = wait.Sleep(ctx, backoff.Next())
		}
		if err != nil {
			t.Fatalf("%v, not %q: %v", s, want, err)
		}
	}
}

const (
	panics = "o/b 0x505 1"      // pvpanic's port
	sleeps = "o/h 0x604 0x2400" // PM1_CNT, where SeaBIOS has put it: S3, and SLP_EN
)

// TestRealPanic: a checkpoint does not end the QEMU of a guest whose kernel has just panicked. After the session a panic stops the guest again.
func TestRealPanic(t *testing.T) {
	g := bootGuest(t, realContext(t), "-device", "pvpanic", "-no-shutdown")
	g.waitCount(t, 10)
	s := g.session(t, drain{})
	for range 3 {
		err := s.WaitRequest(g.Ctx)
		g.write(t, panics)
		if err == nil {
			_, err = s.Capture(g.Ctx, nil, drain{})
		}
		if err == nil {
			err = s.Resume()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	g.disarm(t, s)
	g.write(t, panics)
	g.await(t, "guest-panicked")
}

// TestRealSleep: a guest that sleeps is not woken by the end of its session, which QEMU leaves later.
func TestRealSleep(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	s := g.session(t, drain{})
	if err := s.WaitRequest(g.Ctx); err != nil {
		t.Fatal(err)
	}
	g.write(t, sleeps)
	g.await(t, asleep)
	if err := s.Disarm(g.Ctx); !errors.Is(err, ErrStays) {
		t.Fatal(err)
	}
	g.await(t, asleep)
	if err := g.client.Execute(g.Ctx, "system_wakeup", nil, nil); err != nil {
		t.Fatal(err)
	}
	g.await(t, "running")
	g.recovered(t)
}

// TestProbeStuck: a program that does not speak is given up on, and ended.
func TestProbeStuck(t *testing.T) {
	mute := filepath.Join(t.TempDir(), "mute")
	if err := os.WriteFile(mute, []byte("#!/bin/sh\nexec sleep 1000\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := probe(ctx, mute, false, 200*time.Millisecond)
	if err != nil || r.OK || !strings.Contains(r.Missing, "does not start") || r.Advice != adviceBusy {
		t.Errorf("%+v, %v", r, err)
	}
}
