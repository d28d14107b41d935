//go:build soak

package image

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

// bareGuest stands in for libvirt, and pauses a real QEMU.
type bareGuest struct {
	restrainable
	ctx     context.Context
	monitor *qmp.Client
	state   libvirt.DomainState
	note    string
}

func (g *bareGuest) GetState() (libvirt.DomainState, int, error) { return g.state, 0, nil }

func (g *bareGuest) Suspend() error {
	g.state = libvirt.DOMAIN_PAUSED
	return g.monitor.Execute(g.ctx, "stop", nil, nil)
}

func (g *bareGuest) Resume() error {
	g.state = libvirt.DOMAIN_RUNNING
	return g.monitor.Execute(g.ctx, "cont", nil, nil)
}

func (g *bareGuest) GetMetadata(libvirt.DomainMetadataType, string, libvirt.DomainModificationImpact) (string, error) {
	return cmp.Or(g.note, "<restraints/>"), nil
}

func (g *bareGuest) SetMetadata(_ libvirt.DomainMetadataType, text, _, _ string, _ libvirt.DomainModificationImpact) error {
	g.note = text
	return nil
}

func (g *bareGuest) QemuMonitorCommand(text string, _ libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	var request struct {
		Execute   string
		Arguments any
	}
	var result json.RawMessage
	err := json.Unmarshal([]byte(text), &request)
	err = errors.Join(err, qmp.UnlessRefused(g.monitor.Execute(g.ctx, request.Execute, request.Arguments, &result)))
	return fmt.Sprintf(`{"return": %s}`, result), err
}

// TestPauseForAPivotDoesNotCrashQEMU pauses a guest whose disk has an I/O thread and a block job. HAMGR_TEST_QEMU is the
// command of an emulator without the fix, such as that of Debian 13 without backports.
func TestPauseForAPivotDoesNotCrashQEMU(t *testing.T) {
	check.NeedRoot(t)
	emulator := os.Getenv("HAMGR_TEST_QEMU")
	if emulator == "" {
		t.Skip("this test needs HAMGR_TEST_QEMU")
	}
	p, err := qmp.StartProcess(t.Context(), strings.Fields(emulator+` -name g1,debug-threads=on -nodefaults -display none -m 32
		-object iothread,id=thread -device virtio-blk-pci,drive=disk,iothread=thread
		-blockdev null-co,node-name=disk,size=16777216,read-zeroes=on -blockdev null-co,node-name=copy,size=16777216`))
	must(t, err)
	defer p.Stop()
	socket, err := qmp.NewSocket(p.Ctx, p.Monitor)
	must(t, err)
	g := &bareGuest{ctx: p.Ctx, monitor: qmp.New(socket), state: libvirt.DOMAIN_RUNNING}
	check.Until(t, "the firmware has read from the disk", func() bool {
		var disk struct {
			Stats struct {
				Reads uint64 `json:"rd_operations"`
			}
		}
		must(t, g.monitor.Execute(p.Ctx, "query-blockstats", nil, &[]any{&disk}))
		return disk.Stats.Reads > 0
	})
	job := map[string]any{"job-id": "job", "device": "disk", "target": "copy", "sync": "none"}
	must(t, g.monitor.Execute(p.Ctx, "blockdev-mirror", job, nil))
	favorThreads(t, p.PID)

	for pause := range 5000 {
		if err := whilePaused(g, func() error { return nil }); err != nil {
			p.Stop()
			t.Fatalf("pause %d: %s", pause, p.Says(err))
		}
		time.Sleep(10 * time.Millisecond) // QEMU's threads have real-time priority, and would otherwise starve the host.
	}
	if jobs, err := unpausedJobs(g); len(jobs) != 1 {
		t.Errorf("got the running jobs %q and %v, want one", jobs, err)
	}
}

// favorThreads lets QEMU's main thread and its I/O thread run at the same time, as they do on a host with idle cores.
func favorThreads(t *testing.T, pid int) {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	must(t, err)
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", id)); id == pid || strings.HasPrefix(string(name), "IO ") {
			must(t, unix.SchedSetAttr(id, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0))
		}
	}
}
