package domain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"libvirt.org/go/libvirt"
)

// Monitor is QEMU's monitor behind a domain. QEMU is asked one thing at a time: a command that is given up before its turn never
// gets there. Not for a waiting standby.
func (h *Host) Monitor(name string) *qmp.Client {
	return qmp.New(monitorOf{host: h, name: name})
}

type monitorOf struct {
	*qmp.Passthrough // nil: qmp.Client uses RunContext alone
	host             *Host
	name             string
}

var _ qmp.ContextRunner = monitorOf{}

// RunContext sends one command. virDomainQemuMonitorCommandWithFiles is for files only: libvirt before 8.2 does not have it.
func (m monitorOf) RunContext(ctx context.Context, command []byte, files ...*os.File) ([]byte, error) {
	again := func() bool { return repeatable.Match(command) }
	out, err := ask(ctx, m.host, m.name, "monitor of "+m.name, again, func(d *libvirt.Domain) (string, error) {
		if len(files) == 0 {
			return d.QemuMonitorCommand(string(command), libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
		}
		var in []os.File
		for _, f := range files {
			in = append(in, *f)
		}
		out, unwanted, err := d.QemuMonitorCommandWithFiles(string(command), in, libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
		for _, f := range unwanted {
			f.Close()
		}
		return out, err
	})
	return []byte(out), err
}

// repeatable are commands that have no other effect when they are sent twice, as when libvirtd is restarted before it has passed the answer
// on. Without the end of a first copy, all of it would begin again.
var repeatable = regexp.MustCompile(`^\s*{\s*"execute"\s*:\s*"(query-[a-z-]+|qom-get|qom-list|qom-set|migrate-set-[a-z]+|getfd|stop)"`)

// Destroy ends a domain at once, like pulling its plug. Errors: ErrNoDomain.
func (h *Host) Destroy(ctx context.Context, name string) error {
	return h.beside(ctx, name, "destroy", func(d *libvirt.Domain) error { return d.Destroy() })
}

// Resume lets a paused domain run. Errors: ErrNoDomain.
func (h *Host) Resume(ctx context.Context, name string) error {
	return h.on(ctx, name, "resume", func(d *libvirt.Domain) error { return d.Resume() })
}

// Suspend pauses a guest for its user, and returns when it stands still. libvirt does nothing for one
// that it takes for paused, as it may not have heard yet that QEMU has let it run. Errors: ErrNoDomain.
func (h *Host) Suspend(ctx context.Context, name string) error {
	runs := func() (bool, error) {
		is, err := h.RunState(ctx, name)
		return is == "running", err
	}
	return pauseWhile(ctx, runs, func() error {
		return h.on(ctx, name, "suspend", func(d *libvirt.Domain) error { return d.Suspend() })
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
		if err := wait.For(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// Define makes a domain's definition outlive it. What hamgr changed in the XML of a
// standby is changed back.
func (h *Host) Define(ctx context.Context, xml string) error {
	plain, err := plainXML(xml)
	if err != nil {
		return err
	}
	return h.do(ctx, "define", func(c *libvirt.Connect) error { return define(c, plain) })
}

// Start defines and starts a domain that is not active here. What hamgr changed in the XML
// of a standby is changed back. Errors: ErrBusy; libvirt's own.
func (h *Host) Start(ctx context.Context, xml string) error {
	def, err := guestxml.Parse(xml)
	if err != nil {
		return err
	}
	if err := h.mayStart(ctx, def); err != nil {
		return err
	}
	if err := h.Define(ctx, xml); err != nil {
		return err
	}
	if err := h.ejectMissing(ctx, def.Name); err != nil {
		return err
	}
	return h.start(ctx, def.Name, libvirt.DOMAIN_START_FORCE_BOOT) // what libvirt may have saved of its memory here is old
}

// resetLimit bounds libvirt's answer to a reset.
const resetLimit = 30 * time.Second

// Reset does what a machine's reset button does. The guest boots in the same QEMU, so it stays protected.
func (h *Host) Reset(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, resetLimit)
	defer cancel()
	return h.on(ctx, name, "reset", func(d *libvirt.Domain) error { return d.Reset(0) })
}

// StartDefined starts a domain that ran here last from the definition that libvirt has here, if that names the disks in
// dir; "": any. If its memory was saved when the host was shut down, it goes on with that: Settle removes any older one.
// Errors: ErrNoDomain; ErrBusy; libvirt's own.
func (h *Host) StartDefined(ctx context.Context, name, dir string) error {
	here, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	images := imagesIn(here.Domain)
	backing, _ := backingImages(images) // an incomplete chain can only prevent the start
	if dir != "" && !anyBelow(append(images, backing...), dir) {
		return fmt.Errorf("the definition of %s points to outdated disks; its newest disks are in %s: correct the paths with virsh edit %s, then start it", name, dir, shell.Arg(name))
	}
	if err := h.mayStart(ctx, here.Domain); err != nil {
		return err
	}
	if err := h.ejectMissing(ctx, name); err != nil {
		return err
	}
	return h.start(ctx, name, libvirt.DOMAIN_NONE)
}

func (h *Host) start(ctx context.Context, name string, how libvirt.DomainCreateFlags) error {
	end, err := h.calls.mayStart(ctx)
	if err != nil {
		return err
	}
	defer end()
	return h.on(ctx, name, "start", func(d *libvirt.Domain) error {
		if how == libvirt.DOMAIN_START_FORCE_BOOT { // libvirt removes what it has saved
			if err := h.keepSaved(d); err != nil {
				return err
			}
		}
		return d.CreateWithFlags(how)
	})
}

// create starts a domain that does not run yet, paused. libvirtd may be restarted when it has just done so, and could not say it.
func (h *Host) create(ctx context.Context, name, token, xml string) error {
	end, err := h.calls.mayStart(ctx)
	if err != nil {
		return err
	}
	defer end()
	tried := false
	return h.lend(always, func(c *libvirt.Connect) error {
		if tried && isStarted(c, name, token) {
			return nil
		}
		tried = true
		d, err := c.DomainCreateXML(xml, libvirt.DOMAIN_START_PAUSED)
		if err != nil {
			return err
		}
		return d.Free()
	})
}

// isStarted says that libvirtd has started a domain before it was restarted. While it finds its domains again, it may still end one that it had not started to the end.
func isStarted(c *libvirt.Connect, name, token string) bool {
	for end := time.Now().Add(foundAgain); time.Now().Before(end); time.Sleep(pollEvery) {
		marked := false
		_ = find(c, name, func(d *libvirt.Domain) error {
			m, err := liveMark(d)
			marked = err == nil && m != nil && m.Token == token
			return err
		})
		if !marked {
			return false
		}
		if alive(qemuPID(name)) {
			return true
		}
	}
	return false
}

// foundAgain is how long libvirtd may take for that.
const foundAgain = 5 * time.Second

func define(c *libvirt.Connect, xml string) error {
	d, err := c.DomainDefineXML(xml)
	if err != nil {
		return fmt.Errorf("libvirt: define domain: %w", err)
	}
	return d.Free()
}

// StartPrepared starts a defined domain, and lets it run only once prepare has seen to its taps: it hears and says nothing before. One that
// could not be prepared never ran, and is off again. Errors: ErrNoDomain; ErrBusy; libvirt's own.
func (h *Host) StartPrepared(ctx context.Context, name string, prepare func(Info) error) error {
	here, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if err := h.mayStart(ctx, here.Domain); err != nil {
		return err
	}
	if err := h.start(ctx, name, libvirt.DOMAIN_START_PAUSED); err != nil {
		return err
	}
	here, err = h.Inspect(ctx, name)
	if err == nil {
		err = prepare(here)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s was not resumed: %w", name, err), h.Destroy(context.WithoutCancel(ctx), name))
	}
	return h.Resume(ctx, name)
}

// Shutdown asks a guest to shut itself down, as its power button would. It ends then, also where libvirt is told to boot it anew each time: see
// StayOn. Errors: ErrNoDomain.
func (h *Host) Shutdown(ctx context.Context, name string) error {
	return h.on(ctx, name, "shut down", func(d *libvirt.Domain) error {
		if err := onPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_DESTROY); err != nil {
			return fmt.Errorf("set its on_poweroff to destroy: %w", err)
		}
		return d.Shutdown()
	})
}

// StayOn takes Shutdown back for a guest that has not shut down: when it does, libvirt boots it anew if its definition says so.
func (h *Host) StayOn(ctx context.Context, name string) error {
	return h.on(ctx, name, "read the definition of", func(d *libvirt.Domain) error {
		if def, err := definition(d, libvirt.DOMAIN_XML_INACTIVE); err != nil || def.OnPoweroff != "restart" {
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

// KeepMemory does it instead of libvirt, once the session is over. A dump that takes long goes on after an error.
func (h *Host) KeepMemory(ctx context.Context, i Info) error {
	if i.Domain.OnCrash == preserve {
		return h.Suspend(ctx, i.Name)
	}
	text, err := os.ReadFile(filepath.Join(confDir, confFiles[0]))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir := cmp.Or(unquoted(settings(string(text))["auto_dump_path"]), dumpDir)
	path := filepath.Join(dir, fmt.Sprintf("%s-%s", i.Name, time.Now().Format("2006-01-02-15:04:05")))
	return h.on(ctx, i.Name, "dump the memory of", func(d *libvirt.Domain) error {
		return d.CoreDumpWithFormat(path, libvirt.DOMAIN_CORE_DUMP_FORMAT_RAW, libvirt.DUMP_MEMORY_ONLY|dumps[i.Domain.OnCrash])
	})
}

// Lives says that the domain's QEMU is there with its guest, also while that sleeps or has panicked and is preserved.
func (i Info) Lives() bool {
	return i.Running() || i.Sleeps() || i.State == stateNames[libvirt.DOMAIN_CRASHED]
}
