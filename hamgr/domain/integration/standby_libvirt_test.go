package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/sysfile"
)

// TestLibvirtActivate checks that a restored guest sees what was written to the standby's RAM file, even if the kernel
// has swapped that out. The guest must be an ordinary domain with its user's settings, have no page twice, and support
// further checkpoints.
func TestLibvirtActivate(t *testing.T) {
	b := newBench(t)
	b.undefineAll() // A definition of an earlier test would reserve the name of the second tap.
	before := b.guest("dom-activate")
	c := b.copyOf(before.Name)
	b.must(b.h.Destroy(b.ctx, before.Name))
	s := b.standby(before.XML)
	b.quietWhileWaiting(s)

	pattern := bytes.Repeat([]byte("replica "), 1<<17)
	const at = 32 << 20
	copy(c.ram[c.main()][at:], pattern)
	b.fill(s, c)
	b.swapOut(s.RAMPath)

	b.must(s.Activate(b.ctx, c.restore))
	b.must(s.Settle(b.ctx))
	t.Logf("%+v", s.Timing)
	if got := b.memory(s.Name, at, len(pattern)); !bytes.Equal(got, pattern) {
		t.Error("got other memory in the guest, want the pattern from its RAM file")
	}
	b.ordinary(before, s)
	if again := b.copyOf(s.Name); !bytes.Equal(again.ram[again.main()][at:][:len(pattern)], pattern) {
		t.Error("got other memory in the next checkpoint, want the pattern from the RAM file")
	}
	b.sameCPU(before, s.Name)
	if n := b.ownPages(s.PID); n > 0 {
		t.Errorf("got %d KiB of private copies of the guest's memory, want none", n)
	}
	b.must(s.Discard())
	if i := b.look(s.Name); i.State != "running" {
		t.Errorf("got the state %s after Discard of an activated standby, want running", i.State)
	}
	b.must(b.h.Destroy(b.ctx, s.Name))
	b.persists(s)
}

func (b *bench) undefineAll() {
	b.Helper()
	b.must(b.h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
		return virt.ForEachDomain(c, libvirt.CONNECT_LIST_DOMAINS_PERSISTENT, func(d *libvirt.Domain) error {
			b.Log(d.GetName())
			return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM)
		})
	}))
}

// fill writes the guest's memory to a standby's RAM file.
func (b *bench) fill(s *standby.Standby, c *copied) {
	b.Helper()
	ram, err := os.OpenFile(s.RAMPath, os.O_RDWR, 0)
	b.must(err)
	_, err = ram.WriteAt(c.ram[c.main()], 0)
	b.must(errors.Join(err, ram.Close()))
}

// swapOut makes the kernel swap out a RAM file, if the host has swap.
func (b *bench) swapOut(path string) {
	b.Helper()
	f, err := os.Open(path)
	b.must(err)
	defer f.Close()
	st, err := f.Stat()
	b.must(err)
	m, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	b.must(err)
	defer unix.Munmap(m)
	sum := 0
	for at := 0; at < len(m); at += 4096 {
		sum += int(m[at]) // MADV_PAGEOUT affects only the pages that this process has mapped.
	}
	b.must(unix.Madvise(m, unix.MADV_PAGEOUT))
	swaps, err := os.ReadFile("/proc/swaps")
	b.must(err)
	b.Logf("swapped out (%d):\n%s", sum, swaps)
}

// ownPages returns how many KiB of a QEMU's guest memory are private copies; see proc_pid_smaps(5).
func (b *bench) ownPages(pid int) (kib int) {
	b.Helper()
	smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	b.must(err)
	ram := false
	for line := range strings.Lines(string(smaps)) {
		f := strings.Fields(line)
		if !strings.HasSuffix(f[0], ":") {
			ram = strings.Contains(line, "/memfd:memory-backend-memfd")
		} else if n := 0; ram && f[0] == "Anonymous:" {
			_, err := fmt.Sscan(f[1], &n)
			b.must(err)
			kib += n
		}
	}
	return kib
}

// quietWhileWaiting checks that a waiting standby does not write to its memory, and that it can be inspected.
func (b *bench) quietWhileWaiting(s *standby.Standby) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, 20*time.Second)
	defer cancel()
	start := time.Now()
	i, err := b.h.Lookup(ctx, s.Name)
	b.must(err)
	b.Logf("looked up in %s: %s (%s), PID %d", time.Since(start).Round(time.Microsecond), i.State, i.Reason, i.PID)
	if i.State != "waiting" || i.Running() || i.PID != s.PID {
		b.Errorf("got the state %s and the PID %d, want waiting and %d", i.State, i.PID, s.PID)
	}
	if ram, err := os.ReadFile(s.RAMPath); err != nil || len(bytes.Trim(ram, "\x00")) > 0 {
		b.Errorf("got data in the standby's memory (%v), want only zeros", err)
	}
	for i, n := range s.NICs { // The owner has named the second tap.
		if n.Bridge != "br0" || !strings.HasPrefix(n.Tap, []string{hostnet.TapPrefix, "uplink7"}[i]) {
			b.Errorf("got the interface %+v, want it on br0 with the expected tap name", n)
		}
	}
}

func (b *bench) ordinary(before virt.Info, s *standby.Standby) {
	b.Helper()
	i := b.look(s.Name)
	if i.State != "running" || i.UUID != before.UUID || i.QEMUVersion == "" || i.PID != s.PID || len(i.NICs) != 2 {
		b.Errorf("got %+v after Activate, want the same running guest with two interfaces", i)
	}
	if p := preflight.CheckGuest(b.ctx, b.h, i, core.Buffer).Texts(); len(p) > 0 {
		b.Errorf("got the problems %q for the restored guest, want none", p)
	}
	for _, n := range i.NICs {
		for line := range strings.Lines(b.links()) {
			if strings.HasPrefix(line, n.Tap) && !strings.Contains(line, "UP") {
				b.Errorf("got the link %s, want it to be up", line)
			}
		}
	}
	plain, err := i.Definition()
	b.must(err)
	b.userWords(plain)
}

// userWords checks that a definition has the settings of firmwareGuest, without hamgr's changes.
func (b *bench) userWords(xml string) {
	b.Helper()
	d, err := guestxml.Parse(xml)
	b.must(err)
	if d.Metadata != nil || d.MemoryBacking != nil {
		b.Errorf("got %s, want neither hamgr's metadata nor its memory backing", xml)
	}
	if d.CPU == nil || d.CPU.Mode != "host-model" || len(d.CPU.Features) > 0 {
		b.Errorf("got %s, want a host-model CPU without features", xml)
	}
	n := d.Devices.Interfaces
	if n[1].Target == nil || n[1].Target.Dev != "uplink7" || n[0].Target != nil {
		b.Errorf("got the taps %+v and %+v, want no name and uplink7", n[0].Target, n[1].Target)
	}
}

// sameCPU checks that a domain has exactly the same CPU as a guest.
func (b *bench) sameCPU(guest virt.Info, name string) {
	b.Helper()
	i, err := b.h.Inspect(b.ctx, name)
	b.must(err)
	is, err := xml.Marshal(i.Domain.CPU)
	b.must(err)
	want, err := xml.Marshal(guest.Domain.CPU)
	b.must(err)
	if !bytes.Equal(is, want) {
		b.Errorf("%s: got the CPU\n%s\nwant\n%s", name, is, want)
	}
}

// TestLibvirtCPUStays checks that a standby gets the CPU that QEMU gave the guest. Another host would expand
// host-model differently, and a named model may lack features here. The guest's name contains characters that libvirt
// escapes in some places.
func TestLibvirtCPUStays(t *testing.T) {
	b := newBench(t)
	for _, cpu := range []libvirtxml.DomainCPU{
		{Mode: "host-model"},
		{Mode: "custom", Match: "exact", Check: "none", Model: &libvirtxml.DomainCPUModel{Fallback: "allow", Value: "Skylake-Server"}},
	} {
		const name = `R&D's <"cpu">`
		before := b.start(name, b.changed(firmwareGuest(t, name), func(d *libvirtxml.Domain) { d.CPU, d.Clock = &cpu, &libvirtxml.DomainClock{Offset: "localtime"} }))
		if !strings.Contains(before.XML, `<clock offset="timezone" timezone="`) {
			t.Errorf("got %s, want a clock with an explicit time zone", before.XML)
		}
		if cpu := before.Domain.CPU; cpu.Check != "full" || len(cpu.Features) == 0 {
			t.Errorf("got the CPU %+v from libvirt, want an expanded one with check=full", cpu)
		}
		needs, err := preflight.NeedsOf(b.ctx, b.h, before, false)
		b.must(err)
		b.must(b.h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			d, err := guestxml.Parse(needs.XML)
			b.must(err)
			list, err := preflight.CheckCPU(c, d, "")
			if len(list) > 0 {
				t.Errorf("got the findings %q about the guest's own host, want none", list)
			}
			return err
		}))
		b.must(b.h.Destroy(b.ctx, before.Name))
		s := b.standby(before.XML)
		b.sameCPU(before, s.Name)
		b.must(s.Discard())
		own, err := before.Definition()
		b.must(err)
		if d, err := guestxml.Parse(own); err != nil || d.CPU.Mode != cpu.Mode || d.CPU.Check == "full" || len(d.CPU.Features) > 0 {
			t.Errorf("got the CPU %+v (%v) in the definition, want the user's %+v", d.CPU, err, cpu)
		}
	}
}

func (b *bench) persists(s *standby.Standby) {
	b.Helper()
	i := b.look(s.Name)
	// The reason varies: libvirt reports "failed" for a standby that was stopped during a restore.
	if i.State != "shut off" {
		b.Errorf("got the state %s (end %d), want shut off", i.State, i.End)
	}
	b.userWords(i.XML)
	b.undefine(s.Name)
}

func (b *bench) undefine(name string) {
	b.Helper()
	b.must(b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() }))
	if _, err := b.h.Lookup(b.ctx, name); !errors.Is(err, virt.ErrNoDomain) {
		b.Errorf("got %v after undefining the guest, want ErrNoDomain", err)
	}
}

// TestLibvirtDiscard checks that Discard removes the standby completely, and keeps the user's definition.
func TestLibvirtDiscard(t *testing.T) {
	b := newBench(t)
	before := b.guest("dom-discard")
	b.must(b.h.Define(b.ctx, before.XML))
	b.must(b.h.Destroy(b.ctx, before.Name))
	s := b.standby(before.XML)
	start := time.Now()
	b.must(s.Discard())
	t.Logf("discarded in %s", time.Since(start).Round(time.Millisecond))
	b.must(s.Discard())
	b.nothingLeft(s)
	b.persists(s)
}

// TestLibvirtBadStream checks that an invalid or truncated stream makes Activate fail, and that Discard then removes
// the standby.
func TestLibvirtBadStream(t *testing.T) {
	b := newBench(t)
	before := b.guest("dom-bad")
	b.must(b.h.Destroy(b.ctx, before.Name))
	broken := errors.New("the replica cannot be read")
	for name, write := range map[string]func(io.Writer) error{
		"garbage": func(w io.Writer) error { _, err := w.Write(make([]byte, 1<<16)); return err },
		"empty":   func(io.Writer) error { return nil },
		"broken":  func(io.Writer) error { return broken },
	} {
		s := b.standby(before.XML)
		err := s.Activate(b.ctx, write)
		t.Logf("%s: %v", name, err)
		if err == nil || name == "broken" && !errors.Is(err, broken) {
			t.Errorf("%s: got %v, want an error, which wraps that of the writer if there is one", name, err)
		}
		b.must(s.Discard())
		b.nothingLeft(s)
	}
	if _, err := b.h.Lookup(b.ctx, before.Name); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v after Discard, want ErrNoDomain", err)
	}
}

// TestLibvirtCleanStale checks that CleanStale destroys waiting standbys and trials, and leaves a user's running guest
// alone.
func TestLibvirtCleanStale(t *testing.T) {
	b := newBench(t)
	before := b.guest("dom-stale")
	user := b.guestLike(before, "dom-user")
	b.must(b.h.Destroy(b.ctx, before.Name))
	s := b.standby(before.XML)
	if _, err := standby.Prepare(b.ctx, b.h, standby.Spec{XML: user.XML}); !errors.Is(err, virt.ErrBusy) {
		t.Errorf("got %v for the standby of a guest that runs here, want ErrBusy", err)
	}
	tried := strings.Replace(before.XML, before.UUID, "0d1f2a3b-98f6-40c2-bc7a-8ceeb54e746e", 1)
	trial, err := guestxml.ReadTree(b.changed(tried, func(d *libvirtxml.Domain) { d.Name, d.Devices.Interfaces = "dom-tried", nil }))
	b.must(err)
	trial.SetOwn(virt.MarkNamespace, (&virt.Mark{Token: "trial", State: virt.MarkWaiting, Moves: true, Original: virt.OriginalOf(trial)}).Element())
	b.must(b.h.CreatePaused(b.ctx, "dom-tried", "trial", trial.String()))
	if guests, err := standby.CleanStale(b.ctx, b.h); err != nil || len(guests) > 0 {
		t.Fatalf("got the guests %q (%v), want none", guests, err)
	}
	if _, err := b.h.Lookup(b.ctx, "dom-tried"); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v for the trial of an earlier daemon, want ErrNoDomain", err)
	}
	select {
	case <-s.Ended():
	case <-time.After(patience):
		t.Fatal("the standby is still waiting, want it to be destroyed")
	}
	b.nothingLeft(s)
	if i := b.look(user.Name); i.PID != user.PID || i.State != "running" {
		t.Errorf("got %+v, want the user's guest to keep running with the PID %d", i, user.PID)
	}
	b.must(s.Discard())
}

// guestLike starts another guest without interfaces.
func (b *bench) guestLike(i virt.Info, name string) virt.Info {
	b.Helper()
	return b.start(name, b.changed(i.XML, func(d *libvirtxml.Domain) { d.Name, d.UUID, d.Devices.Interfaces = name, "", nil }))
}

// TestLibvirtSpanningTree checks that a waiting standby receives no frames, and that the restored guest receives them
// immediately, even on a bridge that blocks new ports at first.
func TestLibvirtSpanningTree(t *testing.T) {
	b := newBench(t)
	b.spanningTree("br0")
	before := b.guest("dom-tree")
	c := b.copyOf(before.Name)
	b.must(b.h.Destroy(b.ctx, before.Name))
	s := b.standby(before.XML)
	for _, n := range s.NICs {
		b.awaitForwarding(n.Tap)
		if b.hears(n.Tap) {
			t.Errorf("%s received a frame, want none while the standby waits", n.Tap)
		}
	}
	b.fill(s, c)
	b.must(s.Activate(b.ctx, c.restore))
	for _, n := range s.NICs {
		b.must(input.Clear([]string{n.Tap}))
		if state := portState(n.Tap); state != forwarding {
			t.Errorf("port %s: got the state %d, want forwarding", n.Tap, state)
		}
		if !b.hears(n.Tap) {
			t.Errorf("%s received no frame, want one once the guest runs", n.Tap)
		}
	}
	b.must(b.h.Destroy(b.ctx, s.Name))
}

// spanningTree enables STP with the kernel's shortest forward delay, which blocks a new port for 4 s.
func (b *bench) spanningTree(bridge string) {
	b.Helper()
	set := func(on string) {
		out, err := exec.Command("ip", "link", "set", bridge, "type", "bridge", "forward_delay", "200", "stp_state", on).CombinedOutput()
		if err != nil {
			b.Errorf("configure the spanning tree: %v: %s", err, out)
		}
	}
	set("1")
	b.Cleanup(func() { set("0") })
}

const forwarding = 3 // BR_STATE_FORWARDING, include/uapi/linux/if_bridge.h

// awaitForwarding waits until a port forwards. It checks the port whenever the kernel reports a change of a link.
func (b *bench) awaitForwarding(tap string) {
	b.Helper()
	changed, done := make(chan netlink.LinkUpdate, 1), make(chan struct{})
	defer close(done)
	b.must(netlink.LinkSubscribe(changed, done))
	for portState(tap) != forwarding {
		select {
		case <-changed:
		case <-b.ctx.Done():
			b.Fatalf("port %s: got the state %d, want forwarding", tap, portState(tap))
		}
	}
}

func portState(tap string) uint64 { return sysfile.Number("/sys/class/net/"+tap+"/brport", "state") }

// hears broadcasts a frame on br0, and reports whether it has reached the tap. The kernel delivers the frame before
// the write returns.
func (b *bench) hears(tap string) bool {
	b.Helper()
	open := func(dev string, protocol uint16) int {
		link, err := netlink.LinkByName(dev)
		b.must(err)
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
		b.must(err)
		b.must(unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: link.Attrs().Index, Protocol: protocol}))
		return fd
	}
	at, from := open(tap, binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})), open("br0", 0)
	defer unix.Close(at)
	defer unix.Close(from)
	frame := append(bytes.Repeat([]byte{0xff}, 6), "\x02hamgr\x88\xb5 a frame for everybody"...)
	_, err := unix.Write(from, frame)
	b.must(err)
	got := make([]byte, 2048)
	for {
		n, err := unix.Read(at, got)
		if err != nil {
			return false
		}
		if bytes.HasPrefix(got[:n], frame) {
			return true
		}
	}
}
