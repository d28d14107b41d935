package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

const patience = 30 * time.Second

// bench has a connection to the libvirtd under test, and a temporary directory.
type bench struct {
	*testing.T
	ctx context.Context
	h   *virt.Host
	dir string
}

func newBench(t *testing.T) *bench {
	uri := os.Getenv(uriVariable)
	if uri == "" {
		t.Skip("TestInLab runs it")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	h, err := virt.Open(ctx, uri)
	must(t, err)
	t.Cleanup(func() { h.Close() })
	b := &bench{t, ctx, h, t.TempDir()}
	h.Images.Own = b.dir + "/own"
	return b
}

func (b *bench) must(err error) {
	b.Helper()
	must(b.T, err)
}

// guest starts a guest without an operating system, with two interfaces on br0.
func (b *bench) guest(name string) virt.Info {
	b.Helper()
	return b.start(name, firmwareGuest(b.T, name))
}

// changed returns a modified definition.
func (b *bench) changed(text string, change func(*libvirtxml.Domain)) string {
	b.Helper()
	d, err := guestxml.Parse(text)
	b.must(err)
	change(d)
	text, err = d.Marshal()
	b.must(err)
	return text
}

func (b *bench) start(name, xml string) virt.Info {
	b.Helper()
	b.must(b.h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
		d, err := c.DomainCreateXML(xml, 0)
		if err != nil {
			return err
		}
		return d.Free()
	}))
	b.Cleanup(func() { b.h.Destroy(context.Background(), name) })
	return b.look(name)
}

func (b *bench) look(name string) virt.Info {
	b.Helper()
	i, err := b.h.Lookup(b.ctx, name)
	b.must(err)
	return i
}

func (b *bench) standby(xml string) *standby.Standby {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	start := time.Now()
	s, err := standby.Prepare(ctx, b.h, standby.Spec{XML: xml})
	b.must(err)
	b.Logf("standby of %s waits after %s", s.Name, time.Since(start).Round(time.Millisecond))
	b.Cleanup(func() { s.Discard() })
	return s
}

// TestLibvirtUpgraded checks that hamgr loads libvirt's libraries when it connects, because it keeps running while
// they are upgraded.
func TestLibvirtUpgraded(t *testing.T) {
	const child = "HAMGR_TEST_CHILD"
	if os.Getenv(child) == "" { // In this process, other tests have loaded the libraries.
		b := newBench(t)
		cmd := exec.CommandContext(b.ctx, os.Args[0], "-test.run=^TestLibvirtUpgraded$")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("the child process failed: %v: %s", err, out)
		}
		return
	}
	newBench(t)
	loaded, err := os.ReadFile("/proc/self/maps")
	must(t, err)
	for _, library := range []string{"/libvirt.so.0", "/libvirt-qemu.so.0"} {
		if !bytes.Contains(loaded, []byte(library)) {
			t.Errorf("%s is not mapped, want it to be loaded with the first connection", library)
		}
	}
}

func firmwareGuest(t *testing.T, name string) string {
	d := libvirtxml.Domain{
		Type: "qemu", Name: name, Memory: &libvirtxml.DomainMemory{Value: 64, Unit: "MiB"},
		OS:  &libvirtxml.DomainOS{Type: &libvirtxml.DomainOSType{Arch: "x86_64", Machine: "pc", Type: "hvm"}},
		CPU: &libvirtxml.DomainCPU{Mode: "host-model"},
		Devices: &libvirtxml.DomainDeviceList{
			Emulator: "/usr/bin/qemu-system-x86_64",
			Interfaces: []libvirtxml.DomainInterface{
				{MAC: &libvirtxml.DomainInterfaceMAC{Address: "52:54:00:78:00:11"}, Model: &libvirtxml.DomainInterfaceModel{Type: "virtio"}},
				{MAC: &libvirtxml.DomainInterfaceMAC{Address: "52:54:00:78:00:12"}, Model: &libvirtxml.DomainInterfaceModel{Type: "e1000"}, Target: &libvirtxml.DomainInterfaceTarget{Dev: "uplink7"}},
			},
		},
	}
	for i := range d.Devices.Interfaces {
		d.Devices.Interfaces[i].Source = &libvirtxml.DomainInterfaceSource{Bridge: &libvirtxml.DomainInterfaceSourceBridge{Bridge: "br0"}}
	}
	text, err := d.Marshal()
	must(t, err)
	return text
}

// copied receives a COLO stream, and keeps the guest's state in memory.
type copied struct {
	blocks []colo.Block
	ram    [][]byte
	config []byte
	device []byte
}

func (c *copied) Layout(configuration []byte, list []colo.Block) error {
	c.config, c.blocks, c.ram = configuration, list, make([][]byte, len(list))
	for i, b := range list {
		c.ram[i] = make([]byte, b.Size)
	}
	return nil
}

func (c *copied) Page(block int, offset uint64, data []byte) error {
	copy(c.ram[block][offset:], data)
	return nil
}

func (c *copied) Fill(block int, offset uint64, value byte) error {
	copy(c.ram[block][offset:], bytes.Repeat([]byte{value}, 4096))
	return nil
}

func (c *copied) main() int {
	for i, b := range c.blocks {
		if b.Name == guestxml.MainRAM {
			return i
		}
	}
	return -1
}

// copyOf takes one checkpoint of a guest, which keeps running.
func (b *bench) copyOf(name string) *copied {
	b.Helper()
	c := &copied{}
	s, err := colo.Arm(b.ctx, b.h.Monitor(name), colo.Options{}, c)
	b.must(err)
	b.must(s.Ready())
	b.must(s.WaitRequest(b.ctx))
	device, err := s.Capture(b.ctx, func() error { return nil }, c)
	b.must(err)
	c.device = bytes.Clone(device)
	b.must(s.Disarm(b.ctx))
	return c
}

func (c *copied) restore(w io.Writer) error {
	return colo.WriteRestore(w, colo.RestoreImage{
		Configuration: c.config, Blocks: c.blocks, DeviceState: c.device, Run: true,
		Pages: func(yield func(int, uint64, []byte) error) error {
			for i, ram := range c.ram {
				for off := 0; i != c.main() && off < len(ram); off += 4096 {
					if err := yield(i, uint64(off), ram[off:off+4096]); err != nil {
						return err
					}
				}
			}
			return nil
		},
	})
}

// query sends a QMP command that is given as JSON.
func query(ctx context.Context, h *virt.Host, name, command string, out any) error {
	var c struct {
		Execute   string
		Arguments any
	}
	if err := json.Unmarshal([]byte(command), &c); err != nil {
		return err
	}
	return h.Monitor(name).Execute(ctx, c.Execute, c.Arguments, out)
}

// memory returns a range of a guest's physical memory, as the guest sees it.
func (b *bench) memory(name string, at, size int) []byte {
	b.Helper()
	path := filepath.Join(b.dir, "memory")
	var none struct{}
	b.must(query(b.ctx, b.h, name, fmt.Sprintf(`{"execute":"pmemsave","arguments":{"val":%d,"size":%d,"filename":%q}}`, at, size, path), &none))
	data, err := os.ReadFile(path)
	b.must(err)
	return data
}

func (b *bench) links() string {
	out, err := exec.Command("ip", "-br", "link").Output()
	b.must(err)
	return string(out)
}

// nothingLeft checks that a standby's RAM file, process and taps are gone.
func (b *bench) nothingLeft(s *standby.Standby) {
	b.Helper()
	if _, err := os.Stat(s.RAMPath); !errors.Is(err, os.ErrNotExist) {
		b.Errorf("got %v for %s, want it to be removed", err, s.RAMPath)
	}
	if virt.ProcessAlive(s.PID) {
		b.Errorf("QEMU (process %d) is still running, want it to have exited", s.PID)
	}
	for _, n := range s.NICs {
		if strings.Contains(b.links(), n.Tap) {
			b.Errorf("tap %s still exists, want it to be removed", n.Tap)
		}
	}
}

// uriVariable is the environment variable with the URI of the libvirtd under test. The tests are skipped without it.
const uriVariable = "HAMGR_TEST_LIBVIRT"

func TestMain(m *testing.M) {
	lab.Init()
	os.Exit(m.Run())
}

// TestInLab runs the tests named TestLibvirt... on a lab host, because they start and kill guests and libvirtd.
func TestInLab(t *testing.T) {
	if os.Getenv(uriVariable) != "" {
		t.Skip("inside the lab already")
	}
	if testing.Short() {
		t.Skip("starts a host with libvirtd, about half a minute")
	}
	p, err := lab.Prepare(t.Context(), os.Stderr) // The first run downloads packages, so this has no time limit.
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	self, err := os.Executable()
	must(t, err)
	addSwap(t)
	l, err := lab.Up(ctx, lab.Spec{Root: p.Root, RunDir: t.TempDir(), Hosts: 1, Binds: []lab.Bind{{From: filepath.Dir(self), To: "/opt/domain"}}})
	must(t, err)
	defer l.Down()
	out, err := l.Host("h1").Command(ctx, "env", uriVariable+"=qemu:///system", "/opt/domain/"+filepath.Base(self), "-test.run=^TestLibvirt", "-test.v", "-test.timeout=11m").CombinedOutput()
	for line := range strings.Lines(string(out)) {
		t.Log(strings.TrimRight(line, "\n"))
	}
	if err != nil {
		t.Fatal("the tests inside the lab failed")
	}
}

// addSwap enables a swap file for TestLibvirtActivate if the machine has no swap. If that fails, the test runs without
// swapping.
func addSwap(t *testing.T) {
	if swaps, err := os.ReadFile("/proc/swaps"); err != nil || strings.Count(string(swaps), "\n") > 1 {
		return
	}
	file := filepath.Join(t.TempDir(), "swap")
	out, err := exec.Command("sh", "-c", `fallocate -l 128M "$0" && chmod 600 "$0" && mkswap "$0" && swapon "$0"`, file).CombinedOutput()
	if err != nil {
		t.Logf("no swap: %v: %s", err, out)
		return
	}
	t.Cleanup(func() {
		if out, err := exec.Command("swapoff", file).CombinedOutput(); err != nil {
			t.Errorf("swapoff: %v: %s", err, out)
		}
	})
}

var must = check.Must
