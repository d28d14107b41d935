package diskfault

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/blockjob/blockjobtest"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

// when selects buses and error policies.
type when int

const (
	never when = iota
	always
	withoutCounter // SATA, and any policy but "report"
	whereCounted   // virtio with the policy "report", and SCSI with any policy
	exceptSATA
	unlessPaused
)

func (w when) includes(bus, policy string) bool {
	counter := bus != "sata" && policy == "report"
	return map[when]bool{
		always: true, withoutCounter: !counter, whereCounted: counter || bus == "scsi",
		exceptSATA: bus != "sata", unlessPaused: policy != "stop",
	}[w]
}

// consequences says what follows each error.
var consequences = []struct {
	operation string
	errno     syscall.Errno
	failsOver when // in buffer mode
	reboots   when // in restart mode, provided that it would fail over
	marks     when // the storage as failed, with the same proviso
}{
	{"read", syscall.EIO, always, exceptSATA, exceptSATA},
	{"write", syscall.EIO, always, exceptSATA, exceptSATA},
	{"write", syscall.ESTALE, always, always, always},
	{"read", syscall.EREMOTEIO, always, always, always},
	{"write", syscall.EREMOTEIO, whereCounted, always, always},
	{"read", syscall.ESHUTDOWN, always, always, never},
	{"write", syscall.ESHUTDOWN, always, always, never},
	{"write", syscall.EBADE, always, always, never},
	{"write", syscall.EACCES, always, always, never},
	{"write", syscall.ENOMEM, always, never, never},
	{"write", syscall.ENOSPC, always, unlessPaused, never},
	{"write", syscall.EDQUOT, always, never, never},
	{"read", syscall.EINVAL, never, never, never},
	{"write", syscall.ENOTSUP, never, never, never},
	{"write", syscall.ECANCELED, never, never, never},
	{"discard", syscall.ECANCELED, never, never, never},
	{"discard", syscall.EREMOTEIO, never, never, never},
	{"discard", syscall.EIO, withoutCounter, exceptSATA, exceptSATA}, // Nothing tells it from a write there.
}

// observation is what QEMU reports about one failed request.
type observation struct {
	event   virt.DiskError
	counted uint64
}

func TestEachErrorOfARealQEMU(t *testing.T) {
	qemu := blockjobtest.Newest.Command(t)
	for _, bus := range []string{"virtio", "scsi", "sata"} {
		for _, policy := range []string{"report", "stop", "ignore"} {
			t.Run(bus+"/"+policy, func(t *testing.T) {
				for i, seen := range provokeErrors(t, qemu, bus, policy) {
					c := consequences[i]
					for mode, acts := range map[core.Mode]when{core.Buffer: always, core.ModeRestart: c.reboots} {
						want := c.failsOver.includes(bus, policy) && acts.includes(bus, policy)
						wantMark := want && c.marks.includes(bus, policy)
						if got, marked := seen.replay(t, bus, mode); got != want || marked != wantMark {
							t.Errorf("%s mode, %s, %+v: got a failover: %t and failed storage: %t, want %t and %t",
								mode, c.operation, seen, got, marked, want, wantMark)
						}
					}
				}
			})
		}
	}
}

// replay passes the observation to a Watch on a host whose probes succeed.
func (o observation) replay(t *testing.T, bus string, mode core.Mode) (failedOver, marked bool) {
	synctest.Test(t, func(t *testing.T) {
		h, drive := newHost(), vda
		drive.bus, o.event.Alias = bus, drive.alias
		h.change(func(p *core.Protection) { p.Mode = mode })
		w := h.watch(t, drive)
		h.failed[drive.alias] += o.counted
		h.report(o.event)
		time.Sleep(core.RebootPatience)
		synctest.Wait()
		if o.event.Action == "stop" && mode == core.ModeRestart {
			w.PausedTooLong()
		}
		failedOver, marked = w.Err() != nil, len(h.noted) > 0
	})
	return failedOver, marked
}

// provokeErrors makes one request fail for each of the consequences. Each has its own disk and controller, because QEMU
// limits the rate of a disk's events.
func provokeErrors(t *testing.T, qemu []string, bus, policy string) (seen []observation) {
	dir, err := os.MkdirTemp("", "diskfault") // The path of t.TempDir is too long for a socket.
	check.Must(t, err)
	defer os.RemoveAll(dir)
	const halt, firstSlot = 0xf4, 3
	check.Must(t, os.WriteFile(dir+"/bios", bytes.Repeat([]byte{halt}, 64<<10), 0o600))

	qemu = append(qemu, "-machine", "pc", "-accel", "tcg,tb-size=1", "-m", "16", "-nodefaults", "-display", "none",
		"-bios", dir+"/bios", "-qtest", "unix:"+dir+"/qtest,server=on,wait=off", "-qtest-log", "none")
	for i, c := range consequences {
		qemu = append(qemu, failingDisk(firstSlot+i, bus, policy, c.operation, c.errno)...)
	}
	p, err := qmp.StartProcess(t.Context(), qemu)
	check.Must(t, err)
	defer p.Stop()
	socket, err := qmp.NewSocket(p.Ctx, p.Monitor)
	if err != nil {
		p.Stop()
		t.Fatal(p.Says(err))
	}
	defer socket.Disconnect()
	events, err := socket.Events(p.Ctx)
	check.Must(t, err)
	await := func(name string) map[string]any {
		for {
			e := check.Receive(t, events, fmt.Sprint(name, " after ", len(seen), " errors"))
			if e.Event == "" {
				t.Fatal("QEMU has exited")
			}
			if e.Event == name {
				return e.Data
			}
		}
	}
	conn, err := net.Dial("unix", dir+"/qtest")
	check.Must(t, err)
	defer conn.Close()

	monitor, before := qmp.New(socket), uint64(0)
	for i, c := range consequences {
		driver{t, conn, bufio.NewReader(conn), firstSlot + i}.submit(bus, c.operation)
		var o observation
		text, err := json.Marshal(await("BLOCK_IO_ERROR"))
		check.Must(t, err)
		check.Must(t, json.Unmarshal(text, &o.event))
		now := countFailures(t, monitor)
		o.counted, before = now-before, now
		seen = append(seen, o)
		if o.event.Action == "stop" {
			await("STOP")
			check.Must(t, monitor.Execute(p.Ctx, "cont", nil, nil))
		}
	}
	return seen
}

// failingDisk returns QEMU's arguments for a disk that fails the first such operation on badBlock.
func failingDisk(slot int, bus, policy, operation string, errno syscall.Errno) []string {
	node := fmt.Sprintf(`{"driver":"blkdebug","node-name":"n%d","discard":"unmap","image":{"driver":"null-co"},`+
		`"inject-error":[{"event":"none","iotype":%q,"errno":%d,"sector":%d,"once":true}]}`, slot, operation, errno, badBlock)
	devices := map[string]string{
		"virtio": "virtio-blk-pci,addr=%[1]x,ioeventfd=off",
		"scsi":   "virtio-scsi-pci,addr=%[1]x,id=c%[1]d,ioeventfd=off -device scsi-hd,bus=c%[1]d.0",
		"sata":   "ahci,addr=%[1]x,id=c%[1]d -device ide-hd,bus=c%[1]d.0",
	}[bus] + ",drive=n%[1]d,rerror=%[2]s,werror=%[2]s"
	return append([]string{"-blockdev", node, "-device"}, strings.Fields(fmt.Sprintf(devices, slot, policy))...)
}

// countFailures adds up the counters that virt.Host.FailedRequests reads.
func countFailures(t *testing.T, monitor *qmp.Client) (sum uint64) {
	var drives []struct {
		Stats struct {
			Reads   uint64 `json:"failed_rd_operations"`
			Writes  uint64 `json:"failed_wr_operations"`
			Flushes uint64 `json:"failed_flush_operations"`
		}
	}
	check.Must(t, monitor.Execute(t.Context(), "query-blockstats", nil, &drives))
	for _, d := range drives {
		sum += d.Stats.Reads + d.Stats.Writes + d.Stats.Flushes
	}
	return sum
}
