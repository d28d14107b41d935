//go:build soak

package colo

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

// TestDeviceCosts measures what each device adds to a checkpoint, for the estimates of hamgr check. The guests run only
// their firmware, and take turns. The times are only printed, but the advice that follows from them is checked by the
// size of the device state.
func TestDeviceCosts(t *testing.T) {
	if os.Getenv(qemuVariable) == "" {
		inside(t, hostFrom(t, lab.PrepareDebian), "^TestDeviceCosts$", qemuVariable+"=/usr/bin/qemu-system-x86_64")
		return
	}
	guests := map[string]*timedGuest{}
	for name, args := range deviceVariants(startTPM(t)) {
		guests[name] = startTimedGuest(t, args)
	}
	names := slices.Sorted(maps.Keys(guests))
	for range 300 {
		for _, name := range names {
			guests[name].checkpoint(t)
		}
	}
	for _, name := range names {
		g := guests[name]
		line := fmt.Sprintf("%-22s pause %5d, stopping %4d, saving %5d µs, %6d bytes", name,
			lowDecile(g.pause), lowDecile(g.stopping), lowDecile(g.saving), g.bytes)
		t.Logf("%s; %s", line, g.slowSections(t))
	}

	added := func(name string) int { return guests[name].bytes - guests["pc"].bytes }
	for cheap, costly := range map[string]string{"8 SCSI disks": "8 virtio disks", "8 virtio 0.9 disks": "1 virtio disk"} {
		if 2*added(cheap) > added(costly) {
			t.Errorf("%s add %d bytes, want less than half of the %d of %s", cheap, added(cheap), added(costly), costly)
		}
	}
}

// deviceVariants returns QEMU's arguments by the name of the variant. The default machine type is pc.
func deviceVariants(tpmSocket string) map[string]string {
	const legacy = ",disable-modern=on"
	times := func(n int, args string) (all string) {
		for i := range n {
			all += " " + strings.ReplaceAll(args, "#", strconv.Itoa(i))
		}
		return all
	}
	disks := func(n int, device string) string {
		return times(n, "-blockdev null-co,read-zeroes=on,node-name=d# -device "+device+",drive=d#")
	}
	return map[string]string{
		"pc":                 "",
		"q35":                "-M q35",
		"q35, 14 root ports": "-M q35" + times(14, "-device pcie-root-port,chassis=#"),
		"q35, 4 SATA disks":  "-M q35" + disks(4, "ide-hd,bus=ide.#"),
		"9 vCPUs":            "-smp 9",
		"1 virtio disk":      disks(1, "virtio-blk-pci"),
		"8 virtio disks":     disks(8, "virtio-blk-pci"),
		"8 virtio 0.9 disks": disks(8, "virtio-blk-pci"+legacy),
		"8 SCSI disks":       "-device virtio-scsi-pci" + disks(8, "scsi-hd"),
		"8 SCSI disks, 0.9":  "-device virtio-scsi-pci" + legacy + disks(8, "scsi-hd"),
		"virtio card":        "-device virtio-net-pci,romfile=",
		"e1000e":             "-device e1000e,romfile=",
		"serial, 31 ports":   "-device virtio-serial-pci",
		"serial, 2 ports":    "-device virtio-serial-pci,max_ports=2",
		"balloon and RNG":    "-device virtio-balloon-pci -device virtio-rng-pci",
		"VGA":                "-device VGA",
		"QXL":                "-device qxl-vga",
		"virtio video":       "-device virtio-vga",
		"SATA controller":    "-device ahci",
		"xHCI and tablet":    "-device qemu-xhci,p2=15,p3=15 -device usb-tablet",
		"sound":              "-audiodev none,id=a -device ich9-intel-hda -device hda-duplex,audiodev=a",
		"TPM":                "-chardev socket,id=c,path=" + tpmSocket + " -tpmdev emulator,id=t,chardev=c -device tpm-crb,tpmdev=t",
	}
}

func startTPM(t *testing.T) (socket string) {
	dir := t.TempDir()
	socket = filepath.Join(dir, "socket")
	tpm := exec.CommandContext(t.Context(),
		"swtpm", "socket", "--tpm2", "--tpmstate", "dir="+dir, "--ctrl", "type=unixio,path="+socket)
	check.Must(t, tpm.Start())
	t.Cleanup(func() { tpm.Wait() })
	check.Must(t, wait.Until(realContext(t), 10*time.Millisecond, func() bool {
		_, err := os.Stat(socket)
		return err == nil
	}))
	return socket
}

// timedGuest is a guest without an operating system, and the times of its checkpoints.
type timedGuest struct {
	guest
	stream *Session
	args   string
	log    string

	stopping, saving, pause []time.Duration
	bytes                   int // of the device state
}

func startTimedGuest(t *testing.T, args string) *timedGuest {
	ctx, cancel := context.WithTimeout(t.Context(), labTimeout)
	t.Cleanup(cancel)
	qemu, accel := emulator(t)
	g := &timedGuest{args: args, log: filepath.Join(t.TempDir(), "log")}
	console := g.log + ".firmware"
	args += " -chardev file,id=console,path=" + console + " -device isa-debugcon,iobase=0x402,chardev=console"
	g.start(ctx, t, append([]string{qemu, "-accel", accel, "-m", "128", "-nodefaults", "-no-user-config",
		"-display", "none", "-msg", "timestamp=on", "-D", g.log}, strings.Fields(args)...))
	check.Must(t, wait.Until(g.Ctx, 20*time.Millisecond, func() bool {
		text, _ := os.ReadFile(console)
		return strings.Contains(string(text), "No bootable device")
	}))
	g.stream = g.session(t, drain{})
	check.Must(t, g.stream.WaitRequest(g.Ctx))
	return g
}

func (g *timedGuest) checkpoint(t *testing.T) {
	var stopped time.Time
	asked := time.Now()
	state, err := g.stream.CaptureEarly(g.Ctx, func() error {
		stopped = time.Now()
		return nil
	}, g.stream.Resume, drain{})
	if err != nil {
		t.Fatalf("%s: checkpoint %d: %v", g.args, len(g.pause)+1, err)
	}
	g.stopping, g.saving = append(g.stopping, stopped.Sub(asked)), append(g.saving, time.Since(stopped))
	check.Must(t, g.stream.WaitRequest(g.Ctx))
	g.pause, g.bytes = append(g.pause, time.Since(asked)), len(state)
}

var sectionTrace = regexp.MustCompile(`(\S+Z):? savevm_section_(start|end) ([^,]+)`)

// slowSections takes further checkpoints with QEMU's trace points, and lists the devices that take at least 20 µs.
func (g *timedGuest) slowSections(t *testing.T) string {
	enable := map[string]any{"name": "savevm_section_*", "enable": true}
	check.Must(t, g.client.Execute(g.Ctx, "trace-event-set-state", enable, nil))
	for range 40 {
		g.checkpoint(t)
	}
	log, err := os.ReadFile(g.log)
	check.Must(t, err)

	var previous time.Time
	times := map[string][]time.Duration{}
	for _, m := range sectionTrace.FindAllStringSubmatch(string(log), -1) {
		at, err := time.Parse(time.RFC3339Nano, m[1])
		check.Must(t, err)
		if name := path.Base(m[3]); m[2] == "end" {
			times[name] = append(times[name], at.Sub(previous))
		}
		previous = at
	}
	var slow []string
	for _, name := range slices.Sorted(maps.Keys(times)) {
		if took := lowDecile(times[name]); took >= 20 {
			slow = append(slow, fmt.Sprint(name, " ", took))
		}
	}
	return strings.Join(slow, ", ")
}

// lowDecile returns the 10th percentile in microseconds, which other load on the machine distorts less than the median.
func lowDecile(times []time.Duration) int64 {
	return slices.Sorted(slices.Values(times))[len(times)/10].Microseconds()
}
