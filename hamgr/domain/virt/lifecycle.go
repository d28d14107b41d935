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

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
)

// Destroy stops a domain immediately, like a power cut. It also works while the QEMU hangs. Errors: ErrNoDomain.
func (h *Host) Destroy(ctx context.Context, name string) error {
	return h.withDomainUnlocked(ctx, name, "destroy", (*libvirt.Domain).Destroy)
}

// DestroyIf destroys a domain if matches returns true for it. A domain that has already stopped is not an error.
func (h *Host) DestroyIf(ctx context.Context, name string, matches func(*libvirt.Domain) (bool, error)) error {
	err := h.withDomainUnlocked(ctx, name, "destroy", func(d *libvirt.Domain) error {
		if ok, err := matches(d); err != nil || !ok {
			return err
		}
		return d.Destroy()
	})
	gone := errors.Is(err, ErrNoDomain) || HasCode(err, libvirt.ERR_NO_DOMAIN)
	if gone || HasCode(err, libvirt.ERR_OPERATION_INVALID) { // The latter means that it is not active.
		return nil
	}
	return err
}

// Resume resumes a paused domain. Errors: ErrNoDomain.
func (h *Host) Resume(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "resume", (*libvirt.Domain).Resume)
}

// Suspend pauses a guest as virsh suspend does, and returns when QEMU has confirmed it. It may have to retry: after a
// checkpoint, libvirt briefly believes that the guest is still paused, and ignores the request. Errors: ErrNoDomain.
func (h *Host) Suspend(ctx context.Context, name string) error {
	isRunning := func() (bool, error) {
		state, err := h.RunState(ctx, name)
		return state == "running", err
	}
	return pauseUntilStopped(ctx, isRunning, func() error {
		return h.WithDomain(ctx, name, "suspend", (*libvirt.Domain).Suspend)
	})
}

// pauseUntilStopped calls pause until isRunning returns false. It checks immediately after each call, so that it does
// not pause a guest again that a user has resumed a moment later.
func pauseUntilStopped(ctx context.Context, isRunning func() (bool, error), pause func() error) error {
	return wait.Poll(ctx, PollInterval, func() (bool, error) {
		if running, err := isRunning(); err != nil || !running {
			return true, err
		}
		if err := pause(); err != nil {
			return false, err
		}
		running, err := isRunning()
		return !running, err
	})
}

const resetTimeout = 30 * time.Second

// Reset acts like the machine's reset button. The guest reboots within the same QEMU, so it stays protected.
func (h *Host) Reset(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	return h.WithDomain(ctx, name, "reset", func(d *libvirt.Domain) error { return d.Reset(0) })
}

// Reboot asks the guest's operating system to reboot. Errors: ErrNoDomain.
func (h *Host) Reboot(ctx context.Context, name string) error {
	return h.askGuest(ctx, name, func(d *libvirt.Domain) error { return d.Reboot(0) })
}

// Shutdown acts like the machine's power button. It first sets on_poweroff to "destroy" for the current run, so that
// libvirt does not boot the guest again. StayOn undoes that. Errors: ErrNoDomain.
func (h *Host) Shutdown(ctx context.Context, name string) error {
	err := h.WithDomain(ctx, name, "set on_poweroff of", func(d *libvirt.Domain) error {
		return setOnPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_DESTROY)
	})
	if err != nil {
		return err
	}

	if !shutdownSlots.TryAcquire(1) { // The agents of other guests are slow, and the button needs no agent.
		return h.WithDomain(ctx, name, "shut down", func(d *libvirt.Domain) error {
			return d.ShutdownFlags(libvirt.DOMAIN_SHUTDOWN_ACPI_POWER_BTN)
		})
	}
	shutdownSlots.Release(1)
	return h.askGuest(ctx, name, (*libvirt.Domain).Shutdown)
}

// agentShutdownTimeout is how long libvirt waits for a guest to shut down after it has asked the guest's agent.
const agentShutdownTimeout = time.Minute

// askGuest runs a request that libvirt passes to the guest's agent, if there is one. Other calls to the guest's QEMU
// do not wait for it.
func (h *Host) askGuest(ctx context.Context, name string, request func(*libvirt.Domain) error) error {
	_, err := callAgent(ctx, h, name, shutdownSlots, agentShutdownTimeout+callTimeout,
		func(d *libvirt.Domain) (any, error) { return nil, request(d) })
	return err
}

// StayOn cancels the effect of Shutdown on a guest that has not shut down: it restores on_poweroff from the definition.
func (h *Host) StayOn(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "restore on_poweroff of", func(d *libvirt.Domain) error {
		if def, err := ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE); err != nil || def.OnPoweroff != "restart" {
			return err
		}
		return setOnPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_RESTART)
	})
}

func setOnPoweroff(d *libvirt.Domain, action libvirt.DomainLifecycleAction) error {
	return d.SetLifecycleAction(libvirt.DOMAIN_LIFECYCLE_POWEROFF, action, uint32(libvirt.DOMAIN_AFFECT_LIVE))
}

// AnnounceItself asks the guest to announce its addresses on its networks. That needs support in the guest's virtio
// driver, which Linux has. Errors: ErrNoDomain.
func (h *Host) AnnounceItself(ctx context.Context, name string) error {
	timing := map[string]int{"initial": 50, "max": 550, "rounds": 3, "step": 100} // delays in milliseconds
	return h.Monitor(name).Execute(ctx, "announce-self", timing, nil)
}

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
		return err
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
