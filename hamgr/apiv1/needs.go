package apiv1

import (
	"encoding/json"
	"errors"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// ErrNoDomain is for a name that libvirt on a host does not know.
var ErrNoDomain = errors.New("no such domain")

// GuestNeeds is what a guest needs of a host that is to take it, as hosts tell each other.
type GuestNeeds struct {
	Domain      string `json:"domain"`
	UUID        string `json:"uuid"`
	MemoryBytes uint64 `json:"memory_bytes"`
	Needs
	Function *talk.Function `json:"function,omitempty"` // it is none, but a network function: what its program says
	Boot     bool           `json:"boot,omitempty"`     // its disks alone are to be copied, and it would start anew
	Try      bool           `json:"-"`                  // also start a standby, and end it

	Sent json.RawMessage `json:"-"` // as another host has said it: a newer one may know more
}

// Booted is what a guest needs that would be booted from copies of its disks.
func (g GuestNeeds) Booted() GuestNeeds {
	g.Boot, g.QEMUVersion, g.HostCPU, g.Blocks, g.Sent = true, "", "", nil, nil
	return g
}

// Needs is what only libvirt, QEMU and the disks of a host can compare.
type Needs struct {
	XML         string `json:"xml"`                // libvirt's, of the guest that runs
	QEMUVersion string `json:"qemu_version"`       // under the guest; empty: it is to be started anew, and any will do
	HostCPU     string `json:"host_cpu,omitempty"` // libvirt's XML of its host's CPU, if the guest has the same
	Disks       []Disk `json:"disks,omitempty"`    // to be replicated
	Files       []File `json:"files,omitempty"`    // that it reads
	Host        string `json:"host,omitempty"`     // where it runs

	Blocks []Block           `json:"blocks,omitempty"` // of its memory
	Around map[string]string `json:"around,omitempty"` // what that host has for it besides

	SpecialMemory bool   `json:"special_memory,omitempty"` // it has NUMA cells, DIMMs, huge pages or locked memory
	HugePageSize  uint64 `json:"huge_page_size,omitempty"` // the default of its host in bytes, with SpecialMemory
	PinnedCPUs    []uint `json:"pinned_cpus,omitempty"`    // the CPUs of its host that it is pinned to
}

// GuestChange has the replica of a guest be one of the guest as it is now.
type GuestChange struct {
	Generation uint64 `json:"generation"` // of the replica
	XML        string `json:"xml"`        // as in Needs
}

// Block is one RAM block of a guest. Its JSON has these names.
type Block struct {
	Name string
	Size uint64 // in bytes
}

// Disk is a disk that its guest can write to.
type Disk struct {
	Target    string `json:"target"`            // its name in the domain's XML, such as vda
	Size      uint64 `json:"size"`              // what the guest sees, in bytes
	Allocated uint64 `json:"allocated"`         // the most that a copy takes now, in bytes
	Node      string `json:"-"`                 // of QEMU's block graph, for as long as this QEMU lives
	Image     Image  `json:"-"`                 // that QEMU writes to
	Shared    string `json:"-"`                 // what that image is on, if other hosts reach it, too; else empty
	Network   bool   `json:"-"`                 // QEMU itself reaches it over a network
	Backing   *Image `json:"backing,omitempty"` // of an overlay. A copy has only what lies over it
}

// Image is a file or a device that has a disk, in one of QEMU's formats.
type Image struct {
	Path   string `json:"path"` // or what QEMU has instead for an image on the network
	Format string `json:"format"`
	Inode  uint64 `json:"inode,omitempty"` // of the file, if there is one: the same on each host that reaches it
}

// TakesOverlay says that a disk is to have one. A standby could not open an image that needs a secret of the guest's
// definition: the overlay does not have it.
func (d Disk) TakesOverlay() bool { return d.Shared != "" && !d.Network }

// Overlaid is a disk as it will be when it has an overlay.
func (d Disk) Overlaid() Disk {
	if !d.TakesOverlay() {
		return d
	}
	image := d.Image
	d.Backing, d.Allocated = &image, 0
	return d
}

// File is one that a guest reads, and what its host knows of it.
type File struct {
	Path     string `json:"path"`               // or POOL/VOLUME
	Optional bool   `json:"optional,omitempty"` // libvirt starts the guest without it
	Size     int64  `json:"size,omitempty"`
	Inode    uint64 `json:"inode,omitempty"`
	Modified int64  `json:"modified,omitempty"` // in ns since 1970
	Sum      string `json:"sum,omitempty"`      // of its contents; empty: not known, or of no importance

	Template bool `json:"-"` // a guest has its own copy: only the size is the same
}

// Bridge is one of a guest's host, as that has tried it a moment ago.
type Bridge struct {
	Name    string `json:"name"`
	MTU     int    `json:"mtu"`
	Filters string `json:"filters,omitempty"` // what the host drops there
	MAC     string `json:"mac,omitempty"`     // that it calls others of its network by; empty: it does not
	Routed  bool   `json:"routed,omitempty"`  // it has no port to the outside
}

// BridgeCheck has a host compare its bridges with those of a guest's host, which call it now.
type BridgeCheck struct {
	Host    string   `json:"host"`
	Bridges []Bridge `json:"bridges"`
	Hear    bool     `json:"hear,omitempty"` // only whether they are heard
}
