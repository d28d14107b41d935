package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/internal/diskload"
)

// filledMiB is the memory that the part memory fills with data.
const filledMiB = 2048

// memoryCopies needs more rounds than the other copies. On a virtual machine, a copy can be twice as fast if it happens
// to get memory that was freed just before.
var memoryCopies = diskPart{
	name: "memory", rounds: 3, prepare: exposeLibvirt,
	how: "the time of hamgr protect or virsh migrate for an idle guest; CPU times are for each MiB",
	rows: []diskRow{
		memoryCopy("programs", "2 GiB of the files in a host's /usr", writePrograms),
		memoryCopy("noise", "2 GiB of random data", writeNoise),
	},
}

// libvirtProxy is a socket for the backup host's libvirt, in a directory that all hosts share.
const libvirtProxy = "/opt/hamgr/guest/libvirt.sock"

func exposeLibvirt(ctx context.Context, l *diskLab, _ []diskVariant) error {
	_, err := l.Run(ctx, diskBackup, `rm -f "$1" && systemd-run -q systemd-socket-activate -l "$1" `+
		`/usr/lib/systemd/systemd-socket-proxyd /run/libvirt/libvirt-sock`, libvirtProxy)
	return err
}

// memoryFiller writes the given number of bytes.
type memoryFiller func(l *diskLab, w io.Writer, size int64) error

func memoryCopy(name, how string, fill memoryFiller) diskRow {
	return diskRow{
		name: name, how: how, variants: []diskVariant{diskMigrate, diskBuffer}, guarded: []metric{copyTime},
		goals: []diskGoal{{metric: copyTime, variant: diskBuffer, peer: diskMigrate, target: AtMost(1.2)}},
		measure: func(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
			g := l.newGuest(v, "memory")
			if err := g.start(ctx, diskload.UsedMiB+filledMiB); err != nil {
				return nil, err
			}
			s, err := g.timeMemoryCopy(ctx, fill)
			if err != nil {
				return nil, err
			}
			return s, g.remove(ctx)
		},
	}
}

func (g *diskGuest) timeMemoryCopy(ctx context.Context, fill memoryFiller) (s sample, err error) {
	if err := g.fillMemory(fill); err != nil {
		return nil, fmt.Errorf("fill the guest's memory: %w", err)
	}
	var cpu *cpuMeter
	if g.variant != diskMigrate { // A migration ends the QEMU that the meter would read.
		if cpu, err = g.startCPUMeter(ctx); err != nil {
			return nil, err
		}
	}

	began := time.Now()
	if g.variant == diskMigrate {
		_, err = g.Host(diskPrimary).Exec(ctx, "virsh", "-q", "migrate", "--live", g.name,
			"qemu+unix:///system?socket="+libvirtProxy, "tcp://"+g.Host(diskBackup).IP)
	} else {
		err = g.protect(ctx)
	}
	s = copySample(filledMiB*mib, time.Since(began))
	if err != nil || cpu == nil {
		return s, err
	}
	return s, cpu.addTo(s, filledMiB, nil)
}

// fillMemory writes to the memory that the guest does not use, through its QEMU's address space.
func (g *diskGuest) fillMemory(fill memoryFiller) error {
	pid, err := g.qemuPID()
	if err != nil {
		return err
	}
	mappings, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(mappings)) {
		var from, to int64
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err != nil || to-from != (diskload.UsedMiB+filledMiB)*mib {
			continue
		}
		memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		err = fill(g.lab, io.NewOffsetWriter(memory, from+diskload.UsedMiB*mib), filledMiB*mib)
		return errors.Join(err, memory.Close())
	}
	return errors.New("QEMU has no mapping of that size")
}

func writeNoise(_ *diskLab, w io.Writer, size int64) error {
	_, err := io.CopyN(w, rand.Reader, size)
	return err
}

// writePrograms repeats the larger files in the primary's /usr.
func writePrograms(l *diskLab, w io.Writer, size int64) error {
	for size > 0 {
		before := size
		err := filepath.WalkDir(l.PathOn(diskPrimary, "/usr"), func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && entry.Name() == "local": // It has the hamgr of this lab.
				return fs.SkipDir
			case !entry.Type().IsRegular():
				return nil
			}
			data, err := os.ReadFile(path)
			if err != nil || len(data) < 20*kib {
				return err
			}
			n, err := w.Write(data[:min(int64(len(data)), size)])
			if size -= int64(n); err == nil && size == 0 {
				return fs.SkipAll
			}
			return err
		})
		if err != nil {
			return err
		}
		if size == before {
			return errors.New("the host has no programs")
		}
	}
	return nil
}
