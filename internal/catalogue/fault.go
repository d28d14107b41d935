package catalogue

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Role selects a host by its role for the guest at the time of the fault.
type Role string

// The roles of hosts.
const (
	Primary Role = "primary"
	Backup  Role = "backup"
	Other   Role = "other" // neither the primary nor the backup host
	Each    Role = "each"  // all hosts, one after another

	All    Role = "all"     // all hosts, for the same period
	InTurn Role = "in-turn" // the primary, the backup host and then the others, each after the previous one has recovered
)

// Values of Fault.Group.
const (
	Transient = "transient" // faults that end by themselves, and that an unprotected guest survives
	Detour    = "detour"    // faults of the management network that leave the second network usable
	PoorLink  = "poor-link" // management links with delay, a low rate or loss
)

// Values of Fault.Then.
const (
	Reboots = "reboots"
	IsOff   = "is off" // the host stays off until it is booted
)

// Values of Fault.Ends.
const (
	EndsGuest   = "guest"
	EndsReplica = "replica"
	EndsMemory  = "memory" // the guest loses its memory, and boots again from its disks
)

// Values of Fault.Storage, the ways in which the storage under disk_dir can fail. They need hosts with volumes.
const (
	StoragePowerCut = "power-cut" // unsynced data is discarded
	StorageEIO      = "eio"       // reads and write-back fail
	StorageThinFull = "thin-full" // write-back fails for blocks that were never written
	StorageStall    = "stall"     // writes to the device block
	StorageSlow     = "slow"      // writes to the device take seconds
	StorageRepaired = "repaired"  // all I/O fails, and the disk then returns with its data
	StorageReplaced = "replaced"  // all I/O fails, and an empty disk then takes its place
)

// Values of Fault.Port, the ways in which a host's port on the guests' switch can fail.
const (
	PortDown     = "down"     // it loses its link
	PortSilent   = "silent"   // it keeps its link, but forwards nothing
	PortFlapping = "flapping" // its link comes and goes
	PortsAllDown = "all-down" // the ports of all hosts lose their links
	PortPoor     = "poor"     // it has the properties of Fault.Link
)

// Values of Fault.Part.
const (
	PartDisks   = "disks"   // the storage with guests' disks
	PartState   = "state"   // the disk with hamgr's state
	PartNetwork = "network" // the guests' network
)

// Values of Fault.Users. A fault without one is used only by the tests.
const (
	UsersToo  = "too"  // used by hamgr chaos and by the tests
	UsersOnly = "only" // used only by hamgr chaos
)

// Values of Fault.Order.
const (
	Move    = "move"     // a planned move to the backup host
	MoveNow = "move now" // a failover to the last checkpoint
)

// Link has the properties of a poor link.
type Link struct {
	RoundTrip   time.Duration `yaml:"round_trip"`
	Mbit        float64       `yaml:"mbit"`
	Queue       time.Duration `yaml:"queue"`
	LossPercent float64       `yaml:"loss"`
}

// Fault is one entry of the catalogue. The header of catalogue.yaml documents the fields in detail.
type Fault struct {
	Name  string              `yaml:"name"`
	What  string              `yaml:"what"`       // description
	Each  []map[string]string `yaml:"each"`       // sets of variables; each set yields one fault
	Hosts []string            `yaml:"hosts"`      // kinds of lab host that support it; empty means all
	Users string              `yaml:"users"`      // whether hamgr chaos offers it
	On    []Role              `yaml:"on"`         // hosts that it can be injected into
	Needs []string            `yaml:"needs"`      // required programs
	Lasts [2]time.Duration    `yaml:"lasts,flow"` // shortest and longest duration; zero if instantaneous
	Power bool                `yaml:"power"`      // cut the power, which the caller does instead of a script
	Order string              `yaml:"order"`      // a request to hamgr instead of a script
	Then  string              `yaml:"then"`       // what happens to the host after Do
	Guest bool                `yaml:"guest"`      // affects one guest instead of the whole host
	Wish  bool                `yaml:"wish"`       // the guest's user wants it, so downtime is not an outage
	Ends  []string            `yaml:"ends"`       // what it destroys on the host
	With  []string            `yaml:"with"`       // faults to inject into the primary at the same time
	Do    string              `yaml:"do"`         // script that injects it
	Undo  string              `yaml:"undo"`       // script that reverts it
	Seen  string              `yaml:"seen"`       // script that checks that it took effect

	Storage string `yaml:"storage"` // injected by the caller, like Power
	Pool    bool   `yaml:"pool"`    // it needs a storage pool
	Switch  bool   `yaml:"switch"`  // the caller has the switch drop the host's frames
	Port    string `yaml:"port"`    // the caller makes the port on the guests' switch fail

	Part  string        `yaml:"part"`  // the part that fails while the host keeps running
	Leave time.Duration `yaml:"leave"` // how soon guests must have left that part; zero if they may stay
	Takes time.Duration `yaml:"takes"` // how long the commands of Do and Undo may wait together
	Alone bool          `yaml:"alone"` // a random schedule combines it with no other fault
	Group string        `yaml:"group"` // a name that selects it together with similar faults

	Management bool `yaml:"management"` // Port is on the management switch instead
	Link       Link `yaml:"link"`       // for PortPoor
	Symptom    bool `yaml:"symptom"`    // Part only appears to fail, and keeps working for the guests
	Standby    bool `yaml:"standby"`    // on a backup host, it hits the standby QEMU

	Limit map[Role]string `yaml:"limit"` // names the availability limit for a guest, by the host's role for it

	Vars  map[string]string `yaml:"-"` // the element of Each that this fault was expanded from
	Entry int               `yaml:"-"` // index of its entry in the catalogue
}

// External reports whether the fault is injected from outside the host: into its power, storage or switch ports.
func (f Fault) External() bool { return f.Power || f.Storage != "" || f.Switch || f.Port != "" }

// DelaysStorage reports whether the fault makes a device wait, without errors or any loss of data.
func (f Fault) DelaysStorage() bool { return f.Storage == StorageStall || f.Storage == StorageSlow }

// NeedsStandby reports whether the fault has no target on a host in this role if the guest is in restart mode.
func (f Fault) NeedsStandby(on Role) bool { return f.Standby && on == Backup }

// SupportsHost reports whether the fault can be injected into the given kind of host.
func (f Fault) SupportsHost(kind string) bool {
	return len(f.Hosts) == 0 || slices.Contains(f.Hosts, kind)
}

// NeedsPowerOn reports whether the host must be powered on again after the fault.
func (f Fault) NeedsPowerOn() bool { return f.Power || f.Then == IsOff }

// RandomDuration draws a duration from a log-uniform distribution over Lasts. It returns zero for an instantaneous
// fault.
func (f Fault) RandomDuration(random *rand.Rand) time.Duration {
	if f.Lasts[1] == 0 {
		return 0
	}
	from, to := float64(f.Lasts[0]), float64(f.Lasts[1])
	return time.Duration(from * math.Pow(to/from, random.Float64())).Round(time.Millisecond)
}
