// Package catalogue lists the faults that can be injected into a host, with the scripts that inject and revert them.
// test/chaos injects them into lab hosts. hamgr chaos injects those that are marked for users into real hosts.
package catalogue

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

// Role selects a host by its role for the guest at the time of the fault.
type Role string

// The roles of hosts.
const (
	Primary Role = "primary"
	Backup  Role = "backup"
	Other   Role = "other" // neither the primary nor the backup host
	Each    Role = "each"  // all hosts, one after another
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
	StorageRepaired = "repaired"  // all I/O fails, and the disk then returns with its data
	StorageReplaced = "replaced"  // all I/O fails, and an empty disk then takes its place
)

// Values of Fault.Port, the ways in which a host's port on the guests' switch can fail.
const (
	PortDown     = "down"     // it loses its link
	PortSilent   = "silent"   // it keeps its link, but forwards nothing
	PortFlapping = "flapping" // its link comes and goes
	PortsAllDown = "all-down" // the ports of all hosts lose their links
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
	Alone bool          `yaml:"alone"` // a random schedule combines it with no other fault

	Limit map[Role]string `yaml:"limit"` // names the availability limit for a guest, by the host's role for it

	Vars  map[string]string `yaml:"-"` // the element of Each that this fault was expanded from
	Entry int               `yaml:"-"` // index of its entry in the catalogue
}

//go:embed catalogue.yaml
var source []byte

// ForTests returns the faults that the tests inject.
func ForTests() ([]Fault, error) {
	all, err := Parse(source)
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Users == UsersOnly }), err
}

// ForUsers returns the faults that hamgr chaos injects.
func ForUsers() ([]Fault, error) {
	all, err := Parse(source)
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Users == "" }), err
}

// Parse reads and validates a catalogue. It returns one fault for each set of variables of each entry.
func Parse(text []byte) (out []Fault, err error) {
	var entries []Fault
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	if err := dec.Decode(&entries); err != nil {
		return nil, fmt.Errorf("catalogue: %w", err)
	}

	for i, f := range entries {
		f.Entry = i
		if len(f.Each) == 0 {
			f.Each = []map[string]string{{}}
		}
		for _, vars := range f.Each {
			one, err := f.expand(vars)
			if err != nil {
				return nil, fmt.Errorf("catalogue: %s: %w", one.Name, err)
			}
			if err := one.check(); err != nil {
				return nil, fmt.Errorf("catalogue: %s: %w", one.Name, err)
			}
			out = append(out, one)
		}
	}

	return out, nil
}

// expand returns the fault for one set of variables, which it also substitutes in the name, description and limits.
func (f Fault) expand(vars map[string]string) (_ Fault, err error) {
	f.Vars, f.Each, f.Limit = vars, nil, maps.Clone(f.Limit)
	for k, v := range vars {
		f.Name = strings.ReplaceAll(f.Name, "{"+k+"}", v)
		f.What = strings.ReplaceAll(f.What, "{"+k+"}", v)
		for role, limit := range f.Limit {
			f.Limit[role] = strings.ReplaceAll(limit, "{"+k+"}", v)
		}
	}
	if lasts := vars["lasts"]; lasts != "" {
		f.Lasts[0], err = time.ParseDuration(lasts)
		f.Lasts[1] = f.Lasts[0]
	}
	if e := vars["ends"]; e != "" {
		f.Ends = append(slices.Clone(f.Ends), e)
	}
	f.Part = cmp.Or(vars["part"], f.Part)
	f.Users = cmp.Or(vars["users"], f.Users)
	return f, err
}

var storageFaults = []string{
	"", StoragePowerCut, StorageEIO, StorageThinFull, StorageStall, StorageRepaired, StorageReplaced,
}

func (f Fault) check() error {
	lasting := f.Lasts[1] > 0
	unknownRole := func(r Role) bool { return !slices.Contains([]Role{Primary, Backup, Other, Each}, r) }
	unknownEnd := func(e string) bool { return e != EndsGuest && e != EndsReplica && e != EndsMemory }
	switch {
	case f.What == "" || strings.Contains(f.Name+f.What, "{"):
		return fmt.Errorf("its description is incomplete: %q", f.What)
	case len(f.On) == 0 || slices.ContainsFunc(f.On, unknownRole):
		return fmt.Errorf("on %v", f.On)
	case slices.ContainsFunc(f.Ends, unknownEnd):
		return fmt.Errorf("ends %v", f.Ends)
	case f.Lasts[0] > f.Lasts[1] || lasting && f.Lasts[0] <= 0:
		return fmt.Errorf("lasts %v", f.Lasts)
	case f.Then != "" && f.Then != Reboots && f.Then != IsOff:
		return fmt.Errorf("then %q", f.Then)
	case f.Users != "" && f.Users != UsersToo && f.Users != UsersOnly:
		return fmt.Errorf("users %q", f.Users)
	case f.Users != "" && (f.NeedsPowerOn() || f.Wish):
		return fmt.Errorf("a host cannot inject and revert it on its own")
	case f.Order != "" && (f.Order != Move && f.Order != MoveNow || f.Users != UsersOnly || !f.Guest):
		return fmt.Errorf("order %q", f.Order)
	case !slices.Contains(storageFaults, f.Storage):
		return fmt.Errorf("unknown storage fault %q", f.Storage)
	case !slices.Contains([]string{"", PortDown, PortSilent, PortFlapping, PortsAllDown}, f.Port):
		return fmt.Errorf("unknown port fault %q", f.Port)
	case !slices.Contains([]string{"", PartDisks, PartState, PartNetwork}, f.Part):
		return fmt.Errorf("unknown part %q", f.Part)
	case f.Leave > 0 && (f.Part == "" || !f.External()):
		return fmt.Errorf("leave needs a part that fails from outside the host")
	case lasting != (f.External() || f.Then == IsOff || f.Undo != ""):
		return fmt.Errorf("a fault must have a way to end if and only if it has a duration")
	case f.External() || f.Order != "":
		return nil
	case f.Do == "" || f.Seen == "" && f.Then == "":
		return fmt.Errorf("do and seen are needed")
	}
	return nil
}

// External reports whether the fault is injected from outside the host: into its power, storage or switch ports.
func (f Fault) External() bool { return f.Power || f.Storage != "" || f.Switch || f.Port != "" }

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
