package virt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/qmp"
)

// defaultDumpDir is where libvirt writes crash dumps, unless qemu.conf sets auto_dump_path.
const defaultDumpDir = "/var/lib/libvirt/qemu/dump"

// afterDump maps each on_crash action that dumps the guest's memory to what happens after the dump.
var afterDump = map[string]libvirt.DomainCoreDumpFlags{
	"coredump-destroy": libvirt.DUMP_CRASH,
	"coredump-restart": libvirt.DUMP_RESET,
}

// KeepsMemory reports whether the guest's on_crash action preserves or dumps its memory after a kernel panic. libvirt
// cannot do either while the guest is being replicated, because QEMU then neither stops the guest nor allows a dump.
func (i Info) KeepsMemory() bool {
	_, dumps := afterDump[i.Domain.OnCrash]
	return dumps || i.Domain.OnCrash == "preserve"
}

// PreserveCrashMemory carries out such an on_crash action in libvirt's place. Call it after replication has stopped. If
// it stalls, the dump continues in the background.
func (h *Host) PreserveCrashMemory(ctx context.Context, i Info) error {
	if i.Domain.OnCrash == "preserve" {
		return h.Suspend(ctx, i.Name)
	}
	conf, err := os.ReadFile(filepath.Join(ConfDir, "qemu.conf"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("find libvirt's directory for dumps: %w", err)
	}

	dir := cmp.Or(Unquote(ParseConf(string(conf))["auto_dump_path"]), defaultDumpDir)
	path := filepath.Join(dir, fmt.Sprintf("%s-%s", i.Name, time.Now().Format("2006-01-02-15:04:05")))
	written := func() string {
		if st, err := os.Stat(path); err == nil {
			return fmt.Sprint(st.Size())
		}
		return ""
	}
	dump := describing("dump the memory of "+i.Name, func(d *libvirt.Domain) error {
		flags := libvirt.DUMP_MEMORY_ONLY | afterDump[i.Domain.OnCrash]
		return d.CoreDumpWithFormat(path, libvirt.DOMAIN_CORE_DUMP_FORMAT_RAW, flags)
	})
	return h.withDomainLong(ctx, i.Name, "dump the memory of", written, dump)
}

// RestorePanicAction restores a panic action that the end of a checkpoint session has reset to QEMU's default. With
// on_crash set to preserve-running, a guest must keep running after a panic, so that it can write its own dump.
func (h *Host) RestorePanicAction(ctx context.Context, name string) error {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	return restorePanicAction(ctx, h.Monitor(name), i.Domain.OnCrash)
}

func restorePanicAction(ctx context.Context, monitor *qmp.Client, onCrash string) error {
	if onCrash != "preserve-running" {
		return nil
	}
	return monitor.Execute(ctx, "set-action", map[string]string{"panic": "none"}, nil)
}
