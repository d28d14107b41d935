package virt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/wait"
)

// Destroy ends a domain at once, like pulling its plug. Errors: ErrNoDomain.
func (h *Host) Destroy(ctx context.Context, name string) error {
	return h.beside(ctx, name, "destroy", func(d *libvirt.Domain) error { return d.Destroy() })
}

// Resume lets a paused domain run. Errors: ErrNoDomain.
func (h *Host) Resume(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "resume", func(d *libvirt.Domain) error { return d.Resume() })
}

// Suspend pauses a guest for its user, and returns when it stands still. libvirt does nothing for one
// that it takes for paused, as it may not have heard yet that QEMU has let it run. Errors: ErrNoDomain.
func (h *Host) Suspend(ctx context.Context, name string) error {
	runs := func() (bool, error) {
		is, err := h.RunState(ctx, name)
		return is == "running", err
	}
	return pauseWhile(ctx, runs, func() error {
		return h.WithDomain(ctx, name, "suspend", func(d *libvirt.Domain) error { return d.Suspend() })
	})
}

// pauseWhile pauses what runs. It looks at once whether that has had an effect, and waits only if not: what runs
// again a moment later was let run by its user.
func pauseWhile(ctx context.Context, runs func() (bool, error), pause func() error) error {
	for {
		if running, err := runs(); err != nil || !running {
			return err
		}
		if err := pause(); err != nil {
			return err
		}
		if running, err := runs(); err != nil || !running {
			return err
		}
		if err := wait.For(ctx, PollInterval); err != nil {
			return err
		}
	}
}

// resetLimit bounds libvirt's answer to a reset.
const resetLimit = 30 * time.Second

// Reset does what a machine's reset button does. The guest boots in the same QEMU, so it stays protected.
func (h *Host) Reset(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, resetLimit)
	defer cancel()
	return h.WithDomain(ctx, name, "reset", func(d *libvirt.Domain) error { return d.Reset(0) })
}

// Shutdown asks a guest to shut itself down, as its power button would. It ends then, also where libvirt is told to boot it anew each time: see
// StayOn. Errors: ErrNoDomain.
func (h *Host) Shutdown(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "shut down", func(d *libvirt.Domain) error {
		if err := onPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_DESTROY); err != nil {
			return fmt.Errorf("set its on_poweroff to destroy: %w", err)
		}
		return d.Shutdown()
	})
}

// StayOn takes Shutdown back for a guest that has not shut down: when it does, libvirt boots it anew if its definition says so.
func (h *Host) StayOn(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "read the definition of", func(d *libvirt.Domain) error {
		if def, err := ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE); err != nil || def.OnPoweroff != "restart" {
			return err
		}
		return onPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_RESTART)
	})
}

func onPoweroff(d *libvirt.Domain, do libvirt.DomainLifecycleAction) error {
	return d.SetLifecycleAction(libvirt.DOMAIN_LIFECYCLE_POWEROFF, do, uint32(libvirt.DOMAIN_AFFECT_LIVE))
}

// AnnounceItself has a guest say on its networks which addresses it has, if its virtio drivers do that: Linux does. Errors: ErrNoDomain.
func (h *Host) AnnounceItself(ctx context.Context, name string) error {
	return h.Monitor(name).Execute(ctx, "announce-self", map[string]int{"initial": 50, "max": 550, "rounds": 3, "step": 100}, nil)
}

// The ACPI register by which a guest orders its sleep (PM1_CNT), where SeaBIOS and OVMF put it.
var sleepPorts = []int{0x604, 0xb004}

const (
	sleepType   = 7 << 10 // of the register: the state that is ordered
	sleepMemory = 1 << 10 // S3, as QEMU's firmware tables name it
	sleepEnable = 1 << 13 // the order itself; it is never read back
)

// FinishSleep has a restored guest fall asleep that had ordered it at its last checkpoint. QEMU had noted the order by then, and not carried it
// out. No checkpoint has that note, so the guest would wait for its sleep for ever, and nothing could wake it.
func (h *Host) FinishSleep(ctx context.Context, name string) error {
	for _, port := range sleepPorts {
		text, err := h.console(ctx, name, fmt.Sprintf("i /h %#x", port))
		if err != nil {
			return err
		}
		value, ordered := sleepOrdered(text)
		if !ordered {
			continue
		}
		if is, err := h.RunState(ctx, name); err != nil || is != "running" {
			return err
		}
		_, err = h.console(ctx, name, fmt.Sprintf("o /h %#x %#x", port, value|sleepEnable))
		return err
	}
	return nil
}

// sleepOrdered reads what QEMU says of the register. Once a guest is awake again, it names another state. Where no register is, all bits are set.
func sleepOrdered(text string) (value int, ordered bool) {
	_, text, _ = strings.Cut(text, "=")
	_, err := fmt.Sscanf(strings.TrimSpace(text), "%v", &value)
	return value, err == nil && value&sleepType == sleepMemory
}

// console runs a command of QEMU's monitor for people.
func (h *Host) console(ctx context.Context, name, command string) (text string, err error) {
	err = h.Monitor(name).Execute(ctx, "human-monitor-command", map[string]string{"command-line": command}, &text)
	return text, err
}

// dumpDir is where libvirt puts what on_crash has it dump, unless its configuration names another directory.
const dumpDir = "/var/lib/libvirt/qemu/dump"

// dumps are what follows on a dump of the memory, by on_crash.
var dumps = map[string]libvirt.DomainCoreDumpFlags{"coredump-destroy": libvirt.DUMP_CRASH, "coredump-restart": libvirt.DUMP_RESET}

const preserve = "preserve"

// KeepsMemory says that on_crash wants the memory of a guest whose kernel has panicked. libvirt cannot see to that while QEMU is in a
// session: QEMU does not stop the guest then, and refuses a dump.
func (i Info) KeepsMemory() bool {
	_, dumped := dumps[i.Domain.OnCrash]
	return dumped || i.Domain.OnCrash == preserve
}

// PreserveCrashMemory does it instead of libvirt, once the session is over. A dump that takes long goes on after an error.
func (h *Host) PreserveCrashMemory(ctx context.Context, i Info) error {
	if i.Domain.OnCrash == preserve {
		return h.Suspend(ctx, i.Name)
	}
	text, err := os.ReadFile(filepath.Join(ConfDir, "qemu.conf"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir := cmp.Or(Unquote(ParseConf(string(text))["auto_dump_path"]), dumpDir)
	path := filepath.Join(dir, fmt.Sprintf("%s-%s", i.Name, time.Now().Format("2006-01-02-15:04:05")))
	return h.WithDomain(ctx, i.Name, "dump the memory of", func(d *libvirt.Domain) error {
		return d.CoreDumpWithFormat(path, libvirt.DOMAIN_CORE_DUMP_FORMAT_RAW, libvirt.DUMP_MEMORY_ONLY|dumps[i.Domain.OnCrash])
	})
}

// Lives says that the domain's QEMU is there with its guest, also while that sleeps or has panicked and is preserved.
func (i Info) Lives() bool {
	return i.Running() || i.Sleeps() || i.State == stateNames[libvirt.DOMAIN_CRASHED]
}

// DestroyIf ends a domain if it is the one that is meant. One that has ended by itself is no error.
func (h *Host) DestroyIf(ctx context.Context, name string, meant func(*libvirt.Domain) (bool, error)) error {
	err := h.beside(ctx, name, "end", func(d *libvirt.Domain) error {
		if yes, err := meant(d); err != nil || !yes {
			return err
		}
		return d.Destroy()
	})
	if errors.Is(err, ErrNoDomain) || HasCode(err, libvirt.ERR_OPERATION_INVALID) || HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return nil
	}
	return err
}
