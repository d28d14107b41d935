package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// cpuMeter reads the CPU time of the processes that carry one guest's disk writes. Unlike processCPU, it includes
// the threads that have exited.
type cpuMeter struct {
	pids   map[metric]int // in this machine's numbering
	vCPU   string         // the schedstat file of the thread that emulates the guest, whose time is left out
	before sample
	began  time.Time
}

// startCPUMeter starts to measure the guest's QEMU, and the daemons or the server that replicate it.
func (g *diskGuest) startCPUMeter(ctx context.Context) (m *cpuMeter, err error) {
	m = &cpuMeter{pids: map[metric]int{}}
	if m.pids[qemuTime], err = g.qemuPID(); err != nil {
		return nil, err
	}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", m.pids[qemuTime]))
	for _, thread := range threads {
		if name, _ := os.ReadFile(thread + "/comm"); strings.HasSuffix(string(name), "/TCG\n") {
			m.vCPU = thread + "/schedstat"
		}
	}

	if g.mirror != nil {
		m.pids[backupTime] = g.mirror.pid
	} else if g.variant.mode != "" {
		for role, host := range map[metric]string{primaryTime: diskPrimary, backupTime: cmp.Or(g.backup, diskBackup)} {
			pid, err := g.Run(ctx, host, "systemctl show -p MainPID --value hamgr")
			if err == nil {
				m.pids[role], err = machinePID(g.Host(host), strings.TrimSpace(pid))
			}
			if err != nil {
				return nil, err
			}
		}
	}
	m.began = time.Now()
	m.before, err = m.read()
	return m, err
}

// read returns each process's CPU time so far, in microseconds.
func (m *cpuMeter) read() (sample, error) {
	s := sample{}
	for role, pid := range m.pids {
		var used unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // See clock_getcpuclockid(3).
			return nil, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
		}
		s[role] = us(time.Duration(used.Nano()))
	}
	if m.vCPU == "" { // With KVM, that thread also handles some of the guest's requests.
		return s, nil
	}
	emulation, err := firstNumber(m.vCPU)
	s[qemuTime] -= us(time.Duration(emulation))
	return s, err
}

// addTo adds the CPU time for each unit of work to a sample, without what the processes use in the same time when idle.
func (m *cpuMeter) addTo(s sample, units float64, idle sample) error {
	after, err := m.read()
	for role, used := range after {
		s[role] = max(0, used-m.before[role]-idle[role]*time.Since(m.began).Seconds()) / units
	}
	return err
}

// measureIdleCPU sets the field idle of all guests.
func (l *diskLab) measureIdleCPU(ctx context.Context) (err error) {
	meters := map[*diskGuest]*cpuMeter{}
	for _, g := range l.guests {
		if meters[g], err = g.startCPUMeter(ctx); err != nil {
			return err
		}
	}
	err = wait.Sleep(ctx, 2*time.Second)
	for g, m := range meters {
		g.idle = sample{}
		err = errors.Join(err, m.addTo(g.idle, time.Since(m.began).Seconds(), nil))
	}
	return err
}

func (g *diskGuest) qemuPID() (int, error) {
	return pidInFile(g.Bed, diskPrimary, "/run/libvirt/qemu/"+g.name+".pid")
}

// pidInFile returns this machine's number for the process that a file on a host names.
func pidInFile(bed *testbed.Bed, host, path string) (int, error) {
	pid, err := os.ReadFile(bed.PathOn(host, path))
	if err != nil {
		return 0, err
	}
	return machinePID(bed.Host(host), strings.TrimSpace(string(pid)))
}

// machinePID returns this machine's number for a process of a host.
func machinePID(h *lab.Host, pid string) (int, error) {
	namespace, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", h.Pid()))
	if err != nil {
		return 0, err
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes { // Any of them may exit meanwhile.
		if other, _ := os.Readlink(process + "/ns/pid"); other != namespace {
			continue
		}
		status, _ := os.ReadFile(process + "/status")
		if slices.ContainsFunc(strings.Split(string(status), "\n"), func(line string) bool {
			return strings.HasPrefix(line, "NSpid:") && strings.HasSuffix(line, "\t"+pid)
		}) {
			return strconv.Atoi(filepath.Base(process))
		}
	}
	return 0, fmt.Errorf("%s has no process %s", h.Name, pid)
}
