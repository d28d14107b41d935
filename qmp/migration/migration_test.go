package migration

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

func TestMain(m *testing.M) {
	lab.Init()
	os.Exit(m.Run())
}

// TestInLab runs the other tests on a lab host, which has QEMU.
func TestInLab(t *testing.T) { labtest.Run(t, lab.Container) }

// counter is a boot sector whose guest counts in a register, and writes each number to memory.
var counter = []byte{
	0xfa,                   //             cli
	0x31, 0xc0, 0x8e, 0xc0, //       xor ax, ax; mov es, ax
	0x66, 0x31, 0xdb, //             xor ebx, ebx
	0x66, 0x43, //             next: inc ebx
	0x26, 0x66, 0x89, 0x1e, 0, 0x60, // mov es:[0x6000], ebx
	0xeb, 0xf6, //                   jmp next
}

type machine struct {
	*qmp.Process
	client *qmp.Client
}

// start starts a real QEMU that runs the counter until the test ends.
func start(t *testing.T, more ...string) machine {
	t.Helper()
	if !labtest.On(lab.Container) {
		t.Skip("TestInLab runs it, where there is a QEMU")
	}
	floppy := filepath.Join(t.TempDir(), "floppy")
	disk := make([]byte, 1440<<10)
	copy(disk, counter)
	disk[510], disk[511] = 0x55, 0xaa
	if err := os.WriteFile(floppy, disk, 0o600); err != nil {
		t.Fatal(err)
	}

	p, err := qmp.StartProcess(t.Context(),
		append([]string{"qemu-system-x86_64", "-accel", "tcg", "-m", "16",
			"-nodefaults", "-no-user-config", "-display", "none", "-boot", "a",
			"-drive", "if=floppy,format=raw,readonly=on,file=" + floppy}, more...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	monitor, err := qmp.NewSocket(p.Ctx, p.Monitor)
	if err != nil {
		t.Fatal(p.Says(err))
	}
	t.Cleanup(func() { monitor.Disconnect() })
	return machine{p, qmp.New(monitor)}
}

// count returns the guest's counter.
func (m machine) count(t *testing.T) (n uint32) {
	t.Helper()
	var text string
	if err := m.client.Execute(t.Context(), "human-monitor-command",
		map[string]string{"command-line": "xp /1wx 0x6000"}, &text); err != nil {
		t.Fatal(err)
	}
	var at uint64
	if _, err := fmt.Sscanf(text, "%x: 0x%x", &at, &n); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return n
}

// counts waits until the guest has counted further.
func (m machine) counts(t *testing.T) {
	t.Helper()
	for n, end := m.count(t), time.Now().Add(time.Minute); m.count(t) <= n; {
		if time.Now().After(end) {
			t.Fatalf("the guest stands still at %d", n)
		}
	}
}

func (m machine) wants(t *testing.T, run string) {
	t.Helper()
	if is, err := migrate.RunState(t.Context(), m.client); err != nil || is != run {
		t.Fatalf("the guest is %q, %v; want %q", is, err, run)
	}
}

// send starts to migrate the guest of from to a waiting QEMU, and returns when the guest has paused.
func send(t *testing.T, from machine) (*Source, machine) {
	t.Helper()
	to := start(t, "-S", "-incoming", "defer")
	ours, theirs, err := qmp.SocketPair()
	if err != nil {
		t.Fatal(err)
	}
	defer theirs.Close()
	if err := Accept(t.Context(), to.client, theirs); err != nil {
		t.Fatal(err)
	}
	s, conn, err := Start(t.Context(), from.client, Options{Downtime: 300 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	go carry(ours, conn)
	go carry(conn, ours)
	if err := s.AwaitSwitch(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s, to
}

func carry(to, from *net.UnixConn) {
	_, _ = io.Copy(to, from)
	_ = to.CloseWrite()
}

// TestMoves checks that the guest resumes in the destination QEMU exactly where it paused in the source.
func TestMoves(t *testing.T) {
	from := start(t)
	from.counts(t)
	s, to := send(t, from)
	last := from.count(t)
	if arrived, err := Arrived(t.Context(), to.client); err != nil || arrived {
		t.Errorf("before the last step, all of it has arrived: %v, %v", arrived, err)
	}
	if err := s.Switch(t.Context()); err != nil {
		t.Fatal(err)
	}
	if arrived, err := Arrived(t.Context(), to.client); err != nil || !arrived {
		t.Fatalf("after the last step, all of it has arrived: %v, %v", arrived, err)
	}
	if n := to.count(t); n != last || from.count(t) != last {
		t.Errorf("the guest counts on: %d after %d", n, last)
	}
	if err := to.client.Execute(t.Context(), "cont", nil, nil); err != nil {
		t.Fatal(err)
	}
	to.counts(t)
	from.wants(t, "postmigrate")
}

// TestStays checks that the guest continues in its own QEMU, and can migrate again, after a failure at any step.
func TestStays(t *testing.T) {
	from := start(t)
	from.counts(t)
	for _, whole := range []bool{false, true} {
		s, to := send(t, from)
		if whole {
			if err := s.Switch(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		to.Stop()
		if err := Recover(t.Context(), from.client); err != nil {
			t.Fatal(err)
		}
		from.counts(t)
	}

	s, to := send(t, from)
	to.Stop()
	if err := s.Switch(t.Context()); err == nil {
		t.Error("the guest has gone to a QEMU that has ended")
	}
	if err := Recover(t.Context(), from.client); err != nil {
		t.Fatal(err)
	}

	from.counts(t)
	if err := from.client.Execute(t.Context(), "stop", nil, nil); err != nil {
		t.Fatal(err)
	}
	if err := Recover(t.Context(), from.client); err != nil { // no migration of this package is in progress
		t.Fatal(err)
	}
	from.wants(t, "paused")
}

// TestGivesUp checks that a migration is abandoned if it stalls or does not converge. Under emulation, the guest is
// paused for the last pass once that is short.
func TestGivesUp(t *testing.T) {
	began := time.Now()
	look := func(passes int, sent uint64) (s migrate.Info) {
		s.RAM.Passes, s.RAM.Sent = passes, sent
		return s
	}

	p := progress{started: began, lastProgress: began, passStarted: began}
	at := began.Add
	for _, step := range []struct {
		after time.Duration
		now   migrate.Info
		short bool
		want  error
	}{
		{time.Second, look(1, 10), false, nil},
		{30 * time.Second, look(2, 20), false, nil}, // the first pass is complete
		{40 * time.Second, look(3, 30), false, nil}, // the second pass took 10 s
		{40*time.Second + 100*time.Millisecond, look(4, 40), true, nil},
		{41 * time.Second, look(4, 40), false, nil}, // this pass takes longer
		{6 * time.Minute, look(9, 50), false, errNoConvergence},
		{8 * time.Minute, look(9, 50), false, errStalled},
	} {
		if err := p.update(step.now, at(step.after)); !errors.Is(err, step.want) {
			t.Errorf("after %v: %v, want %v", step.after, err, step.want)
		}
		if step.want == nil && p.readyToPause(300*time.Millisecond, at(step.after)) != step.short {
			t.Errorf("after %v: got readyToPause = %v, want %v", step.after, !step.short, step.short)
		}
	}
}

// TestBlocked checks that QEMU's own reasons are passed on.
func TestBlocked(t *testing.T) {
	for _, more := range [][]string{nil, {"-usb", "-device", "usb-mtp,rootdir=" + t.TempDir()}} {
		why, err := Blocked(t.Context(), start(t, more...).client)
		if text := strings.Join(why, "; "); err != nil || strings.Contains(text, "usb-mtp") != (more != nil) {
			t.Errorf("with %q: got %q, %v, want usb-mtp listed only if the guest has it", more, text, err)
		}
	}
}
