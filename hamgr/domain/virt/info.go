package virt

import (
	"fmt"
	"regexp"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// NIC is a network interface of a domain that has a tap device.
type NIC = hostnet.NIC

// Info describes a domain at one moment.
type Info struct {
	Name        string
	UUID        string
	State       string // one of the constants in state.go, such as "running" or "shut off"
	Reason      string // libvirt's reason for State; empty if it gives none
	End         End    // how the domain last stopped, if it is off or has crashed
	PID         int    // of QEMU; 0 if the domain is inactive or the PID is unknown
	MemoryBytes uint64
	Emulator    string // the path of the QEMU binary
	Machine     string // the machine type
	KVM         bool
	QEMUVersion string // such as 11.1.3; set by Lookup if the guest is running, paused or asleep
	NICs        []NIC

	// XML describes the guest so that another host can continue to run it; see PortableXML. It contains secrets.
	XML string
	// Domain is the domain's current XML on this host, parsed, without secrets.
	Domain *libvirtxml.Domain
}

// Definition returns the guest's XML as its user wrote it, for booting it on another host. It contains secrets.
func (i Info) Definition() (string, error) { return UserXML(i.XML) }

var aliasPattern = regexp.MustCompile(`<alias name="([^"]+)"`)

// Devices returns the sorted aliases of a running domain's devices, and an entry with its number of CPUs. The result
// changes when a device or a CPU is attached or detached.
func (i Info) Devices() (names []string, err error) {
	text, err := i.Domain.Marshal()
	if err != nil {
		return nil, fmt.Errorf("list the devices of %s: %w", i.Name, err)
	}

	for _, match := range aliasPattern.FindAllStringSubmatch(text, -1) {
		names = append(names, match[1])
	}
	if cpus := i.Domain.VCPU; cpus != nil {
		names = append(names, fmt.Sprint(cpus.Current, " of ", cpus.Value, " CPUs"))
	}
	slices.Sort(names)
	return names, nil
}

// Stays returns the guest's migration blocker: why it cannot be migrated live. It returns "" if nothing in the
// definition prevents that.
func (i Info) Stays() string {
	if len(guestxml.Devices(i.Domain).Hostdevs) > 0 {
		return "it uses host devices (hostdev)"
	}
	return ""
}
