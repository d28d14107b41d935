package standby

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// ErrNotIsolated means that a rehearsal could affect the guest, its data or its peers.
var ErrNotIsolated = errors.New("a test copy of it cannot be isolated")

// isolators lists every kind of device that a rehearsal may have, with the function that disconnects it from the host.
// Any other device is refused, because libvirt keeps adding devices whose effects this program does not know.
//
// The functions change only the host's side of a device, so that the guest's saved state still fits. The devices that
// are removed occur only in guests that are booted.
var isolators = map[string]func(device *etree.Element) error{
	"emulator": keepDevice, "controller": keepDevice, "hub": keepDevice, "iommu": keepDevice, "video": keepDevice,
	"sound": keepDevice, "memballoon": keepDevice, "watchdog": keepDevice, "panic": keepDevice,
	"redirfilter": keepDevice,
	"disk":        keepDevice, // The writable ones already use overlays.

	"hostdev": removeDevice, "filesystem": removeDevice, "shmem": removeDevice, "lease": removeDevice,
	"pstore": removeDevice,

	"serial": isolatePort, "parallel": isolatePort, "console": isolatePort, "channel": isolatePort,
	"redirdev": isolatePort, "smartcard": isolateSmartcard,

	"interface": isolateInterface, "graphics": isolateDisplay, "audio": isolateAudio, "input": isolateInput,
	"rng": isolateRNG, "tpm": isolateTPM, "vsock": isolateVSock, "memory": isolateMemory, "crypto": isolateCrypto,
}

// isolatedOptions are the options of QEMU that only configure the virtual machine or read files. The value says whether
// the option takes an argument.
var isolatedOptions = map[string]bool{
	"global": true, "cpu": true, "smbios": true, "acpitable": true, "fw_cfg": true, "boot": true, "rtc": true,
	"overcommit": true, "msg": true, "compat": true, "no-hpet": false, "no-reboot": false,
	"bios": true, "L": true, "option-rom": true, "kernel": true, "initrd": true, "append": true, "smp": true, "k": true,
	"no-acpi": false, "no-fd-bootchk": false, "enable-kvm": false, "nodefaults": false, "no-user-config": false,
}

// isolate disconnects a definition from everything outside of the virtual machine, or returns ErrNotIsolated.
func isolate(t guestxml.Tree) error {
	loader := t.FindElement("os/loader[@type='pflash']")
	if loader != nil && loader.SelectAttrValue("readonly", "") != "yes" {
		return fmt.Errorf("%w: its firmware writes to its own image", ErrNotIsolated)
	}
	for _, e := range t.SelectElement("devices").NotNil().ChildElements() {
		isolator, known := isolators[e.FullTag()]
		if !known {
			return fmt.Errorf("%w: hamgr does not know its device <%s>", ErrNotIsolated, e.FullTag())
		}
		if err := isolator(e); err != nil {
			return fmt.Errorf("%w: %w", ErrNotIsolated, err)
		}
	}
	return checkArguments(t.FindElements("commandline/arg"))
}

// checkArguments refuses the arguments for QEMU that are not isolatedOptions.
func checkArguments(args []*etree.Element) error {
	for i := 0; i < len(args); i++ {
		arg := args[i].SelectAttrValue("value", "")
		option, isOption := strings.CutPrefix(arg, "-")
		takesValue, known := isolatedOptions[strings.TrimPrefix(option, "-")] // QEMU accepts one or two dashes.
		if !isOption || !known {
			return fmt.Errorf("%w: its definition passes the argument %.80s to QEMU", ErrNotIsolated, arg)
		}
		if takesValue {
			i++
		}
	}
	return nil
}

func keepDevice(*etree.Element) error { return nil }

func removeDevice(e *etree.Element) error {
	e.Remove()
	return nil
}

// isolateInterface turns an interface into a tap device that is in no bridge.
func isolateInterface(e *etree.Element) error {
	if typeOf(e) == "hostdev" {
		return removeDevice(e)
	}
	e.CreateAttr("type", "ethernet")
	e.RemoveAttr("trustGuestRxFilters")
	keepChildren(e, "mac", "model", "driver", "address", "alias", "acpi", "boot", "rom", "link", "mtu", "tune")
	return nil
}

// isolatePort connects a character device to nothing. It keeps the connections that end within QEMU, and lets libvirt
// create a new pty or a new socket for the guest agent.
func isolatePort(e *etree.Element) error {
	kind := typeOf(e)
	removeAll(e, "log")
	if slices.Contains([]string{"spicevmc", "spiceport", "qemu-vdagent"}, kind) {
		return nil
	}
	removeAll(e, "source", "protocol")
	isAgent := kind == "unix" && e.FindElement("target[@name='org.qemu.guest_agent.0']") != nil
	if !isAgent && kind != "pty" && kind != "" { // The default is pty.
		e.CreateAttr("type", "null")
	}
	return nil
}

func isolateSmartcard(e *etree.Element) error {
	if e.SelectAttrValue("mode", "") != "passthrough" {
		return errors.New("its smartcard uses a reader or certificates of the host")
	}
	return isolatePort(e)
}

// isolateDisplay removes the displays that users can reach. SPICE and VNC stay without a port, because other devices
// depend on them.
func isolateDisplay(e *etree.Element) error {
	switch typeOf(e) {
	case "egl-headless": // It only renders, and accepts no connections.
	case "spice", "vnc":
		for _, name := range []string{"port", "tlsPort", "websocket", "autoport", "listen", "socket"} {
			e.RemoveAttr(name)
		}
		removeAll(e, "listen")
		e.CreateElement("listen").CreateAttr("type", "none")
	default:
		e.Remove()
	}
	return nil
}

func isolateAudio(e *etree.Element) error {
	if typeOf(e) != "spice" {
		id := e.SelectAttrValue("id", "1")
		e.Attr, e.Child = nil, nil
		e.CreateAttr("id", id)
		e.CreateAttr("type", "none")
	}
	return nil
}

func isolateInput(e *etree.Element) error {
	if !slices.Contains([]string{"mouse", "tablet", "keyboard"}, typeOf(e)) {
		e.Remove()
	}
	return nil
}

// isolateRNG replaces the source of random numbers, which may be a server.
func isolateRNG(e *etree.Element) error {
	removeAll(e, "backend")
	backend := e.CreateElement("backend")
	backend.CreateAttr("model", "random")
	backend.SetText("/dev/urandom")
	return nil
}

// isolateTPM makes an emulated TPM store its state in libvirt's directory for the rehearsal's UUID.
func isolateTPM(e *etree.Element) error {
	backend := e.SelectElement("backend").NotNil()
	if typeOf(backend) != "emulator" {
		return removeDevice(e)
	}
	removeAll(backend, "source")
	return nil
}

func isolateVSock(e *etree.Element) error {
	removeAll(e, "cid")
	e.CreateElement("cid").CreateAttr("auto", "yes")
	return nil
}

func isolateMemory(e *etree.Element) error {
	if model := e.SelectAttrValue("model", ""); model != "dimm" && model != "virtio-mem" {
		return fmt.Errorf("its memory device of model %s is backed by a file or a device of the host", model)
	}
	return nil
}

func isolateCrypto(e *etree.Element) error {
	if e.FindElement("backend[@model='builtin']") == nil {
		return errors.New("its crypto device uses the host's kernel")
	}
	return nil
}
